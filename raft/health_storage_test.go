package raft_test

import (
	"errors"
	"io/fs"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/transport/sim"
)

// A measuredStorage answers DiskSpace with an error, after a delay.
type measuredStorage struct {
	*raft.MemoryStorage
	delay time.Duration
	err   atomic.Pointer[error]
}

func (s *measuredStorage) DiskSpace() (free, total uint64, err error) {
	time.Sleep(s.delay)
	if err := s.err.Load(); err != nil {
		return 0, 0, *err
	}
	return 1 << 30, 1 << 31, nil
}

func TestCanStopDoesNotCountOnAFailedMeasurement(t *testing.T) {
	for name, test := range map[string]struct {
		err     error
		delay   time.Duration
		healthy bool
	}{
		"lost files":            {err: fs.ErrNotExist},
		"lost files, slow disk": {err: fs.ErrNotExist, delay: 300 * time.Millisecond},
		"another error":         {err: errBadBlock},
		"unsupported":           {err: errors.ErrUnsupported, healthy: true},
		"unsupported, slow":     {err: errors.ErrUnsupported, delay: 300 * time.Millisecond, healthy: true},
	} {
		t.Run(name, func(t *testing.T) {
			sim.Run(t, noFaults, func(w *sim.World) {
				t, nodes := w.T(), map[string]*raft.Node{}
				disk := &measuredStorage{MemoryStorage: raft.NewMemoryStorage(), delay: test.delay}
				storages := map[string]raft.Storage{"a": raft.NewMemoryStorage(), "b": raft.NewMemoryStorage(), "c": disk}
				for _, name := range abc {
					nodes[name] = must(raft.Start(raft.Config{Transport: w.Join(name), Storage: storages[name], StateMachine: &recorder{}, Voters: abc}))
					defer nodes[name].Close()
				}
				require.NoError(t, nodes["c"].Ready(t.Context()))
				canStop := func() error {
					must(nodes["a"].Health(t.Context())) // a late answer counts for the next check
					time.Sleep(time.Second)
					return must(nodes["a"].Health(t.Context())).CanStop("b")
				}
				require.NoError(t, canStop())

				time.Sleep(time.Second)
				disk.err.Store(&test.err)
				if test.healthy {
					require.NoError(t, canStop())
				} else {
					require.ErrorContains(t, canStop(), `"c": the node may lose its data when it stops: `+test.err.Error())
				}
				must(nodes["c"].Propose(t.Context(), nil))

				time.Sleep(time.Second)
				disk.err.Store(nil)
				require.NoError(t, canStop())
			})
		})
	}
}
