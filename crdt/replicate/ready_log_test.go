package replicate_test

import (
	"log/slog"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"
)

// logLines is the output of a logger.
type logLines struct {
	mu    sync.Mutex
	lines []string
}

func (l *logLines) Write(line []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.lines = append(l.lines, string(line))
	return len(line), nil
}

// logged gives the nodes of later starts a logger, and returns a function that reads its lines.
func (c sets) logged() func() []string {
	var log logLines
	c.config.Logger = slog.New(slog.NewTextHandler(&log, nil))
	return func() []string {
		c.Wait()
		log.mu.Lock()
		defer log.mu.Unlock()
		return slices.Clone(log.lines)
	}
}

func TestReadyLogsThePeersThatItWaitsFor(t *testing.T) {
	for name, isStrict := range map[string]bool{"default": false, "strict": true} {
		t.Run(name, func(t *testing.T) {
			runSets(t, func(c sets) {
				lines := c.logged()
				c.config.StrictReady = isStrict
				c.start("b", "c")
				c.sleep(time.Minute)
				c.Empty(lines(), "no call waits")
				c.Error(c.nodes["b"].Ready(c.within(90 * time.Second)))
				c.Len(lines(), 2)
				c.Contains(lines()[0], `level=WARN msg="replicate: Ready waits for peers" peers=[a] error=`)
				c.True(strings.HasSuffix(lines()[0], " service=test\n"), lines()[0])
			})
		})
	}
}

func TestShortCallsOfReadyAreLoggedLikeOneWait(t *testing.T) {
	runSets(t, func(c sets) {
		lines := c.logged()
		c.start("b", "c")
		for range 100 {
			c.Error(c.nodes["b"].Ready(c.within(time.Millisecond)))
			c.sleep(300 * time.Millisecond)
		}
		c.Len(lines(), 1)
	})
}

func TestReadyLogsAMissingList(t *testing.T) {
	runSets(t, func(c sets) {
		lines := c.logged()
		c.config.Peers = nil
		c.start("a")
		c.Error(c.nodes["a"].Ready(c.within(10 * time.Second)))
		c.Len(lines(), 1)
		c.Contains(lines()[0], "Ready waits for SetPeers")
	})
}

func TestOrdinaryStartLogsNothing(t *testing.T) {
	runSets(t, func(c sets) {
		lines := c.logged()
		c.config.Peers = nil
		c.start("a", "b")
		for _, node := range c.nodes {
			c.NoError(node.SetPeers([]string{"a", "b"}))
		}
		c.NoError(c.nodes["a"].Ready(c.ctx))
		c.Empty(lines())
	})
}
