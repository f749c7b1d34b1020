// Package migrating runs the translations of docs/migrating.md beside the libraries that they replace,
// in virtual time. Each difference must be one that the page names. The recipe for joining a Raft group
// runs on real TCP.
package migrating

import (
	"strings"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"
)

// A translation is the same program, written with another library and with Parley.
type translation struct {
	name         string
	peer, parley program
	random       bool // the waits have jitter, so only averages can be compared
	differences  differences
}

// differences has an entry for each situation in which the two programs differ.
type differences map[string]difference

type difference struct {
	effect   string // what compare reports
	sentence string // the words of the page that name it
}

// sections has the translations under their headings on the page.
var sections = map[string][]translation{
	"sony/gobreaker":             fromGobreaker,
	"cenkalti/backoff":           fromBackoff,
	"hashicorp/go-retryablehttp": fromRetryablehttp,
	"golang.org/x/time/rate":     fromRate,
}

func TestTranslationsDifferOnlyAsThePageSays(t *testing.T) {
	for heading, translations := range sections {
		text := section(t, heading)
		for _, tr := range translations {
			for _, s := range situations {
				t.Run(heading+"/"+tr.name+"/"+s.name, func(t *testing.T) {
					runs, tolerance := 1, 1.0
					if tr.random {
						runs, tolerance = s.randomRuns, 1.3
					}
					var peer, parley outcome
					synctest.Test(t, func(t *testing.T) {
						for range runs {
							s.run(t, tr.peer, &peer)
							s.run(t, tr.parley, &parley)
						}
					})
					named := tr.differences[s.name]
					require.Equal(t, named.effect, compare(&peer, &parley, tolerance), "peer: %v; Parley: %v", &peer, &parley)
					require.Contains(t, text, named.sentence)
				})
			}
		}
	}
}

// compare says what a program notices after the move to Parley. It ignores factors up to the tolerance.
func compare(peer, parley *outcome, tolerance float64) string {
	var effects []string
	measure := func(before, after int64, less, more string) {
		switch {
		case float64(after)*tolerance < float64(before):
			effects = append(effects, less)
		case float64(after) > float64(before)*tolerance:
			effects = append(effects, more)
		}
	}
	measure(peer.errors.Load(), parley.errors.Load(), "fewer errors", "more errors")
	measure(peer.attempts.Load(), parley.attempts.Load(), "fewer attempts", "more attempts")
	measure(peer.millis.Load(), parley.millis.Load(), "less time", "more time")
	measure(peer.notices.Load(), parley.notices.Load(), "fewer notices", "more notices")
	measure(peer.falseSuccesses.Load(), parley.falseSuccesses.Load(), "fewer false successes", "more false successes")
	return strings.Join(effects, ", ")
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}
