package quorum_test

import (
	"log"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/quorum"
)

// watchDefaultLogger returns what slog.Default gets until the test ends, at all levels.
func watchDefaultLogger(t *testing.T) *strings.Builder {
	var lines strings.Builder
	before, output, flags := slog.Default(), log.Writer(), log.Flags()
	slog.SetDefault(slog.New(slog.NewTextHandler(&lines, &slog.HandlerOptions{Level: slog.LevelDebug})))
	t.Cleanup(func() {
		slog.SetDefault(before)
		log.SetOutput(output)
		log.SetFlags(flags)
	})
	return &lines
}

func TestWithoutALoggerRoutineOperationsAreSilent(t *testing.T) {
	lines := watchDefaultLogger(t)
	simulate(t, quorum.Config{}, func(_ *testing.T, c *world) {
		c.putKeys("a", "v")
		c.stop("b", false)
		c.wait(10 * time.Second)
		c.restart("b")
		c.replaceDisks("c")
		c.join("d")
		c.reconfigure("a", 1, "a", "b", "d")
	})
	require.Empty(t, lines.String())
}

func TestWithoutALoggerAFailingDiskGetsFewLines(t *testing.T) {
	const records = 100
	for message, fail := range map[string]func(c *world, key string){
		"a record is damaged": func(c *world, key string) {
			c.damage(key, "a")
			_, _ = c.stores["a"].Get(c.T().Context(), key, quorum.Read{R: 3})
		},
		"cannot write to the storage": func(c *world, key string) {
			c.failing.Store("a", "Put")
			c.put("a", key, "v")
			c.failing.Clear()
		},
	} {
		t.Run(message, func(t *testing.T) {
			lines := watchDefaultLogger(t)
			simulate(t, quorum.Config{}, func(_ *testing.T, c *world) {
				for i := range records {
					c.put("a", key(i), "v")
					fail(c, key(i))
				}
			})
			require.Equal(t, 11, strings.Count(lines.String(), message), "the first 8, and number 16, 32 and 64")
			require.Equal(t, 11, strings.Count(lines.String(), "\n"))
		})
	}
}
