package lease

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/internal/testkit/logtest"
	"github.com/parley-go/parley/transport/sim"
)

func text(log *logtest.Log) string { return strings.Join(log.Lines(), "\n") }

func TestDefaultLogIsEmptyWhileCalmAndStopsGrowingInAnOutage(t *testing.T) {
	log := logtest.CaptureDefault(t)
	simulate(t, sim.Config{}, func(t *testing.T, w *world) {
		w.connect("x")
		defer w.every(testPeriod, doNothing, "a", "x")()
		time.Sleep(time.Minute)
		require.Empty(t, text(log))

		w.crash("b")
		w.crash("c")
		time.Sleep(time.Minute)
		outage := text(log)
		require.Contains(t, outage, "raft: no leader")
		require.LessOrEqual(t, len(log.Lines()), 3, outage)
		time.Sleep(5 * time.Minute)
		require.Equal(t, outage, text(log))
	})
}

func TestClientLogsADenialOnce(t *testing.T) {
	log := logtest.CaptureDefault(t)
	simulate(t, sim.Config{}, func(t *testing.T, w *world) {
		w.connectDenied(group...)
		defer w.every(testPeriod, doNothing, "worker")()
		time.Sleep(time.Minute)
		require.Equal(t, 1, strings.Count(text(log), "lease: the group of the leases denies this node"), text(log))
	})
}
