package statecheck_test

import (
	"bufio"
	"io"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/internal/statecheck"
)

// An unflushed machine relies on the node to flush the buffer that package bufio reuses.
type unflushed string

func (m unflushed) Snapshot() (func(io.Writer) error, error) {
	return func(w io.Writer) error {
		_, err := bufio.NewWriterSize(w, 64<<10).WriteString(string(m))
		return err
	}, nil
}

func TestStateNeedsNoFlush(t *testing.T) {
	state, err := statecheck.State(unflushed("the last row"))
	require.NoError(t, err)
	require.Equal(t, "the last row", string(state))
}
