package machine_test

import (
	"io/fs"
	"runtime"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/parley-go/parley/internal/disk"
	"github.com/parley-go/parley/internal/machine"
	"github.com/parley-go/parley/transport"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

type node struct {
	transport.Transport
	machine.Holder
}

type wrapper struct{ transport.Transport }

func (w wrapper) Unwrap() transport.Transport { return w.Transport }

func TestClockIsFoundThroughWrappers(t *testing.T) {
	date := time.Date(1999, 1, 1, 0, 0, 0, 0, time.UTC)
	simulated := machine.Simulate(&machine.Parts{Now: func() time.Time { return date }})
	require.Equal(t, date, machine.Clock(wrapper{node{Holder: machine.Hold(simulated)}})())
	require.True(t, machine.Clock(wrapper{node{Holder: machine.Hold(nil)}})().After(date))
	require.True(t, machine.Clock(wrapper{})().After(date))
}

func TestSpaceOfTheRealDisk(t *testing.T) {
	if runtime.GOOS != "linux" && runtime.GOOS != "darwin" && runtime.GOOS != "windows" {
		t.Skip("this system may not tell")
	}
	space, err := machine.Of(nil).Space(t.TempDir())
	require.NoError(t, err)
	require.Positive(t, space.Free)
	require.GreaterOrEqual(t, space.Total, space.Free)

	_, err = machine.Of(nil).Space(t.TempDir() + "/missing")
	require.ErrorIs(t, err, fs.ErrNotExist)
}

func TestVirtualTimePassesWhileCallersOfOnceWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		start, calls := time.Now(), 0
		once := machine.Once(machine.Simulate(&machine.Parts{}), func() error {
			calls++
			time.Sleep(time.Second)
			return disk.ErrLocked
		})
		errs := make(chan error)
		for range 2 {
			go func() { errs <- once() }()
		}
		require.Equal(t, disk.ErrLocked, <-errs)
		require.Equal(t, disk.ErrLocked, <-errs)
		require.Equal(t, 1, calls)
		require.Equal(t, time.Second, time.Since(start))
	})
}
