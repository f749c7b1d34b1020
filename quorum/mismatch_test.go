package quorum_test

import (
	"context"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/quorum"
)

// Each row then follows the advice of the record.
func TestPeerWithAnotherConfigIsLoggedOnce(t *testing.T) {
	full := newRing(t, abc...)
	restartC := func(c *cluster) {
		c.stopAndWipe("c")
		c.ring, c.config.W = full, 0
		c.start("c")
	}
	addC := func(c *cluster) {
		require.NoError(c.t, c.stores["a"].Reconfigure(c.t.Context(), epoch(1, abc...)))
	}
	for name, row := range map[string]struct {
		ringOfAB, ringOfC []string
		wOfC, records     int
		cure              func(*cluster)
	}{
		"equal Configs":      {ringOfAB: abc, ringOfC: abc, cure: func(*cluster) {}},
		"two nodes lack one": {ringOfAB: abc[:2], ringOfC: abc, records: 2, cure: addC},
		"one node lacks one": {ringOfAB: abc, ringOfC: abc[1:], records: 3, cure: restartC},
		"another W":          {ringOfAB: abc, ringOfC: abc, wOfC: 3, records: 4, cure: restartC},
	} {
		t.Run(name, func(t *testing.T) {
			var log strings.Builder
			synctest.Test(t, func(t *testing.T) {
				c := newCluster(t, quorum.Config{Logger: slog.New(slog.NewTextHandler(&log, nil))})
				c.ring = newRing(t, row.ringOfAB...)
				c.start("a")
				c.start("b")
				c.ring, c.config.W = newRing(t, row.ringOfC...), row.wOfC
				c.start("c")
				time.Sleep(time.Minute)

				row.cure(c)
				ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
				defer cancel()
				for _, store := range c.stores {
					require.NoError(t, store.Ready(ctx))
				}
			})
			require.Equal(t, row.records, strings.Count(log.String(), "\n"), log.String())
			for record := range strings.Lines(log.String()) {
				require.Regexp(t, "ERROR.*different Configs.*Reconfigure", record)
			}
		})
	}
}
