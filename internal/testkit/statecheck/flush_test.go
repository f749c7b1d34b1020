package statecheck_test

import (
	"bufio"
	"bytes"
	"errors"
	"io"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/internal/testkit/statecheck"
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

func TestMachineMayKeepItsWriter(t *testing.T) {
	var kept *bufio.Writer
	require.NoError(t, statecheck.WriteBuffered(func(w io.Writer) error {
		kept = bufio.NewWriter(w)
		return nil
	}, io.Discard))

	var own, other bytes.Buffer
	require.NoError(t, statecheck.WriteBuffered(func(w io.Writer) error {
		_, err := io.WriteString(w, "other")
		kept.Reset(&own)
		_, _ = kept.WriteString("own") // Flush returns the error
		return errors.Join(err, kept.Flush())
	}, &other))
	require.Equal(t, "own", own.String())
	require.Equal(t, "other", other.String())
}
