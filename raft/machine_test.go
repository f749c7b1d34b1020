package raft

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/raft/internal/sessions"
	"github.com/parley-go/parley/raft/internal/snapshot"
)

// A journalMachine records its commands. The result of each is the number of commands so far.
type journalMachine struct{ journal []byte }

func (j *journalMachine) Apply(commands []Command) error {
	for i := range commands {
		j.journal = append(j.journal, commands[i].Data...)
		commands[i].Result = fmt.Append(nil, len(j.journal))
	}
	return nil
}

func (j *journalMachine) Snapshot() (func(io.Writer) error, error) {
	journal := bytes.Clone(j.journal)
	return func(w io.Writer) error {
		_, err := w.Write(journal)
		return err
	}, nil
}

func (j *journalMachine) Restore(r io.Reader) (err error) {
	j.journal, err = io.ReadAll(r)
	return err
}

func newJournalMachine(storage Storage) (*machine, *journalMachine) {
	state := &journalMachine{}
	config := &Config{StateMachine: state, Storage: storage, SnapshotEntries: 3, SnapshotBytes: 1000}
	return &machine{config: config, sessions: sessions.NewTable(MaxSessions)}, state
}

func entryOfSession(c sessions.Command) Entry { return Entry{Kind: EntrySession, Data: c.Append(nil)} }

// applyEntries applies a batch that begins at an index, and returns the result or the error of each entry.
func applyEntries(t *testing.T, m *machine, first uint64, entries ...Entry) (outcomes []string) {
	for i := range entries {
		entries[i].Index = first + uint64(i)
	}
	require.NoError(t, m.applyBatch(entries))
	for i := range entries {
		result, err := m.result(uint64(i))
		if err != nil {
			result = []byte(err.Error())
		}
		outcomes = append(outcomes, string(result))
	}
	return outcomes
}

func TestMachineAppliesACommandOfASessionOnce(t *testing.T) {
	storage := NewMemoryStorage()
	m, state := newJournalMachine(storage)
	once := entryOfSession(sessions.Command{Session: 1, Seq: 1, Lowest: 1, Data: []byte("s")})
	unknown := entryOfSession(sessions.Command{Session: 99, Seq: 1, Lowest: 1, Data: []byte("u")})
	plain := Entry{Data: []byte("p")}
	outcomes := applyEntries(t, m, 1, entryOfSession(sessions.Command{Opens: true}), plain, once, Entry{Kind: EntryNoop}, once, plain, unknown)
	require.Equal(t, []string{string(appendSessionID(1)), "1", "2", "", "2", "3", ErrSessionExpired.Error()}, outcomes)
	require.Equal(t, []string{"2"}, applyEntries(t, m, 8, once), "in a later batch")

	info := SnapshotInfo{Index: 8, Term: 1}
	write, err := state.Snapshot()
	require.NoError(t, err)
	require.NoError(t, m.writeSnapshot(t.Context(), info, m.sessions.Append(nil), write))
	m, state = newJournalMachine(storage)
	require.ErrorIs(t, m.restore(SnapshotInfo{Index: 8, Term: 2}), snapshot.ErrDamaged, "the storage has another snapshot")
	require.NoError(t, m.restore(info))
	require.Equal(t, []string{"2", "4"}, applyEntries(t, m, 9, once, plain), "after a snapshot")
	require.Equal(t, "pspp", string(state.journal))
}

// A documentMachine answers each command with a result of the largest size that a session keeps.
type documentMachine struct {
	journalMachine
	batches int
}

func (d *documentMachine) Apply(commands []Command) error {
	d.batches++
	for i := range commands {
		d.journal = append(d.journal, commands[i].Data...)
		commands[i].Result = make([]byte, MaxSessionBytes)
	}
	return nil
}

// applyShortSessions applies the entries of sessions that each have one command, in batches of a size.
func applyShortSessions(t *testing.T, count, batchSize int) (*machine, *documentMachine) {
	var entries []Entry
	for range count {
		command := sessions.Command{Session: uint64(len(entries) + 1), Seq: 1, Lowest: 1, Data: []byte("s")}
		entries = append(entries, entryOfSession(sessions.Command{Opens: true}), entryOfSession(command))
	}
	state := &documentMachine{}
	m := &machine{config: &Config{StateMachine: state}, sessions: sessions.NewTable(MaxSessions)}
	for first := 0; first < len(entries); first += batchSize {
		applyEntries(t, m, uint64(first+1), entries[first:min(first+batchSize, len(entries))]...)
	}
	return m, state
}

func TestMachinesDropTheSameResultsWhateverTheirBatches(t *testing.T) {
	const count = sessions.MaxTableBytes/MaxSessionBytes + 20
	single, state := applyShortSessions(t, count, 1)
	want := single.sessions.Append(nil)
	require.Less(t, len(want), sessions.MaxTableBytes+2*MaxSessionBytes)
	for _, batchSize := range []int{7, 2 * count} {
		m, _ := applyShortSessions(t, count, batchSize)
		require.True(t, bytes.Equal(want, m.sessions.Append(nil)), "batches of %d", batchSize)
	}

	late := entryOfSession(sessions.Command{Session: 1, Seq: 1, Lowest: 1, Data: []byte("s")})
	require.Equal(t, []string{ErrResultDropped.Error()}, applyEntries(t, single, 2*count+1, late))
	require.Len(t, state.journal, count, "the late repeat is not applied")
}

// Each call of Apply can cost a durable state machine a sync.
func TestOpeningsSplitNoBatchWhileTheResultsFit(t *testing.T) {
	_, state := applyShortSessions(t, 100, 200)
	require.Equal(t, 1, state.batches)
}

func TestMachineSkipsWhatADurableStateHas(t *testing.T) {
	m, state := newJournalMachine(nil)
	m.durable.applied = 1
	applyEntries(t, m, 1, Entry{Data: []byte("a")}, Entry{Data: []byte("b")})
	require.Equal(t, "b", string(state.journal))
}

func TestMachineAsksForASnapshotAtEitherLimit(t *testing.T) {
	m, _ := newJournalMachine(nil)
	require.False(t, m.countTowardSnapshot(make([]Entry, 2)))
	require.True(t, m.countTowardSnapshot(make([]Entry, 1)))
	m.resetSnapshotCount()
	require.False(t, m.countTowardSnapshot(make([]Entry, 1)))
	require.True(t, m.countTowardSnapshot([]Entry{{Data: make([]byte, 1000)}}))
	m.config.DisableSnapshots = true
	require.False(t, m.countTowardSnapshot(make([]Entry, 3)))
}

func TestMachineSavesNoSnapshotAfterClose(t *testing.T) {
	m, _ := newJournalMachine(NewMemoryStorage())
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	err := m.writeSnapshot(ctx, SnapshotInfo{Index: 1, Term: 1}, nil, func(io.Writer) error { return nil })
	require.ErrorIs(t, err, ErrClosed)
	_, err = m.config.Storage.OpenSnapshot()
	require.ErrorIs(t, err, ErrNoSnapshot)
}
