package snapshot

import (
	"bytes"
	"encoding/binary"
	"io"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/raft/core"
	"github.com/parley-go/parley/raft/internal/sessions"
)

// contentsOf returns the contents of a snapshot with one session and a state.
func contentsOf(t testing.TB, state []byte) []byte {
	table := sessions.NewTable(10)
	table.Open(7)
	var b bytes.Buffer
	require.NoError(t, Write(&b, table.Append(nil), func(w io.Writer) error {
		_, err := w.Write(state)
		return err
	}))
	return b.Bytes()
}

// restoreState returns the state in the contents of a snapshot.
func restoreState(contents []byte) (state []byte, err error) {
	err = Restore(bytes.NewReader(contents), int64(len(contents)), sessions.NewTable(10), func(r io.Reader) (err error) {
		state, err = io.ReadAll(r)
		return err
	})
	return state, err
}

// requireDamageIsFound checks that read accepts data, but not with any byte changed or cut off.
func requireDamageIsFound(t *testing.T, data []byte, read func([]byte) error) {
	require.NoError(t, read(data))
	for i := range data {
		changed := bytes.Clone(data)
		changed[i] ^= 1
		require.Error(t, read(changed), "byte %d is changed", i)
		require.Error(t, read(data[:i]), "only %d bytes", i)
	}
}

func TestRestoreFindsDamage(t *testing.T) {
	requireDamageIsFound(t, contentsOf(t, []byte("state")), func(contents []byte) error {
		state, err := restoreState(contents)
		if err == nil {
			require.Equal(t, "state", string(state))
		}
		return err
	})
}

func TestRestoreChecksWhatTheStateMachineHasNotRead(t *testing.T) {
	requireDamageIsFound(t, contentsOf(t, []byte("state")), func(contents []byte) error {
		return Restore(bytes.NewReader(contents), int64(len(contents)), sessions.NewTable(10), func(io.Reader) error { return nil })
	})
}

func TestReadingABackupFindsDamage(t *testing.T) {
	contents, want := contentsOf(t, []byte("state")), core.SnapshotInfo{Index: 9, Term: 3}
	backup := append(AppendBackupHeader(nil, want, int64(len(contents))), contents...)
	requireDamageIsFound(t, backup, func(data []byte) error {
		r := bytes.NewReader(data)
		info, size, err := ReadBackupHeader(r)
		if err != nil {
			return err
		}
		require.Equal(t, want, info)
		return CopyBackup(io.Discard, r, size)
	})
}

// Restore returns an error for contents that Write has not written.
func FuzzSnapshotContents(f *testing.F) {
	written := contentsOf(f, []byte("state"))
	f.Add(written)
	f.Add(written[:len(written)-1])
	f.Add([]byte{1, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0x7f, 0, 0, 0, 0})
	f.Fuzz(func(t *testing.T, data []byte) {
		state, err := restoreState(data)
		if err != nil {
			return
		}
		require.Equal(t, data[9+binary.LittleEndian.Uint64(data[1:]):len(data)-4], state)
	})
}
