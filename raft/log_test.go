package raft_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/internal/testkit/logtest"
	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/transport/sim"
)

func TestDefaultLogIsEmptyWhileCalmAndStopsGrowingInAnOutage(t *testing.T) {
	abc := []string{"a", "b", "c"}
	for name, test := range map[string]struct {
		fault func(s *simulatedGroup)
		want  string
	}{
		"failed disk": {func(s *simulatedGroup) { s.disks["a"].failWith(errors.New("input/output error")) }, "input/output error"},
		"no majority": {func(s *simulatedGroup) { s.Partition(abc[:1], abc[1:2], abc[2:]) }, "raft: no leader"},
	} {
		t.Run(name, func(t *testing.T) {
			log := logtest.CaptureDefault(t)
			simulate(t, noFaults, raft.Config{Voters: abc, SnapshotEntries: 10}, func(t *testing.T, s *simulatedGroup) {
				s.start(abc...)
				n := s.leader()
				write := func(seconds int) {
					for range seconds {
						ctx, cancel := context.WithTimeout(t.Context(), time.Second)
						_, _ = n.Propose(ctx, nil)
						<-ctx.Done()
						cancel()
					}
				}
				write(30)
				require.Empty(t, log.Lines())

				test.fault(s)
				write(30)
				outage := log.Lines()
				require.Contains(t, strings.Join(outage, "\n"), test.want)
				require.LessOrEqual(t, len(outage), 2*len(abc), outage)
				write(200)
				require.Equal(t, outage, log.Lines())
			})
		})
	}
}

func TestRepeatedFailureOfASnapshotGetsFewLines(t *testing.T) {
	log := logtest.CaptureDefault(t)
	sim.Run(t, noFaults, func(w *sim.World) {
		t, storage := w.T(), &faultyStorage{MemoryStorage: raft.NewMemoryStorage()}
		storage.failsCreate.Store(true)
		n := must(raft.Start(raft.Config{Transport: w.Join("a"), Storage: storage, StateMachine: &recorder{}, Voters: []string{"a"}}))
		must(n.Propose(t.Context(), nil))
		for range 100 {
			require.ErrorIs(t, n.Snapshot(t.Context()), errFull)
		}
		require.NoError(t, n.Close())
		lines := log.Lines()
		require.Len(t, lines, 8+3, "the first eight, and the powers of two")
		require.Regexp(t, `raft: snapshot failed.* count=64 `, lines[len(lines)-1])
	})
}
