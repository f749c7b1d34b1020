package startup

import (
	"errors"
	"testing"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/parley-go/parley/raft/core"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

var errWholeLog = errors.New("the whole log was loaded")

type log struct{ Loader }

func (*log) Load() (core.State, error) { return core.State{}, errWholeLog }

func TestWrapperGetsACallOfLoad(t *testing.T) {
	l := &log{}
	l.Loader = NewLoader(l, func() (core.State, error) { return core.State{}, nil })
	_, err := Load(l)
	require.NoError(t, err)
	type uncomparable struct {
		*log
		_ []byte
	}
	_, err = Load(uncomparable{log: l})
	require.ErrorIs(t, err, errWholeLog)
}
