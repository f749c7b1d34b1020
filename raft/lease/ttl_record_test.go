package lease

import (
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/transport/sim"
)

// records returns the ids of the records that the leader of the group has.
func (w *world) records() []uint64 {
	m := w.of(w.leader()).member
	m.mu.Lock()
	defer m.mu.Unlock()
	return slices.Sorted(maps.Keys(m.state.records))
}

func TestNamesOfRecords(t *testing.T) {
	for node, want := range map[string]time.Duration{
		ttlRecord(time.Second).node:     time.Second,
		ttlRecord(time.Second + 1).node: time.Second + 1,
		ttlRecord(time.Hour).node:       time.Hour,
		ttlRecord(time.Hour + 1).node:   0,
		ttlRecord(-time.Minute).node:    0,
		recordPrefix + "checker":        0,
		"10s":                           0,
	} {
		t.Run(node, func(t *testing.T) { require.Equal(t, want, recordedTTL(node)) })
	}
}

func TestSnapshotKeepsTheRecords(t *testing.T) {
	s := newState()
	s.apply(1, ttlRecord(time.Minute))
	s.apply(2, &command{kind: openSession, node: "x"})
	restored, err := decodeSnapshot(s.appendSnapshot(nil))
	require.NoError(t, err)
	require.Equal(t, map[uint64]time.Duration{1: time.Minute}, restored.records)
}

func TestLeaderConfirmsNoRenewalBeforeItsRecord(t *testing.T) {
	sim.Run(t, sim.Config{Seed: 1}, func(s *sim.World) {
		w := newWorld(s)
		defer w.stopAll()
		w.diskDelay = testTTL / 50 // so that the record takes time
		for _, name := range group {
			w.start(s.Join(name))
		}
		require.Len(s.T(), w.records(), 1, "when the timers begin to run")
	})
}

func TestGroupRecordsItsTTLOnce(t *testing.T) {
	simulate(t, sim.Config{Seed: 1}, func(t *testing.T, w *world) {
		first := w.records()
		require.Len(t, first, 1)
		for _, name := range group {
			w.lead(name)
			commit := w.of(name).Node().Status().Commit
			time.Sleep(2 * testTTL)
			require.Equal(t, commit, w.of(name).Node().Status().Commit, "an idle group writes nothing")
		}
		require.Equal(t, first, w.records())
		require.Zero(t, w.of("a").Stats())
	})
}

// A proposal with an uncertain outcome can leave a second one.
func TestSecondRecordOfATTLExpires(t *testing.T) {
	simulate(t, sim.Config{Seed: 1}, func(t *testing.T, w *world) {
		first := w.records()
		_, err := w.of(w.leader()).member.propose(t.Context(), ttlRecord(testTTL))
		require.NoError(t, err)
		require.Len(t, w.records(), 2)
		time.Sleep(testTTL + time.Second)
		require.Equal(t, first, w.records())
	})
}

func TestProcessCannotWriteOrRenewARecord(t *testing.T) {
	simulate(t, sim.Config{Seed: 1}, func(t *testing.T, w *world) {
		record, l := w.records()[0], w.connect("l")
		_, err := l.group.Load().Propose(t.Context(), ttlRecord(time.Hour).append(nil))
		require.ErrorContains(t, err, errLeaderOnly.Error())
		a, _, err := l.ask(t.Context(), &query{kind: renewSession, session: record})
		require.NoError(t, err)
		require.Zero(t, a.ttl)
	})
}

// A group that starts empty can give its record the id of the session of a process that still runs.
func TestRecordThatAProcessUsesIsReplaced(t *testing.T) {
	for name, o := range map[string]operation{
		"request": {kind: acquire, request: 1, name: "job"},
		"close":   {kind: closeSession},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, sim.Config{Seed: 1}, func(t *testing.T, w *world) {
				used, l := w.records()[0], w.connect("l")
				_, err := l.propose(t.Context(), &command{kind: changeRequests, session: used, batch: 1, operations: []operation{o}})
				require.NoError(t, err)
				time.Sleep(testTTL + time.Second)
				_, err = l.TryAcquire(t.Context(), "job")
				require.NoError(t, err)
				require.Len(t, w.records(), 1)
				require.NotContains(t, w.records(), used)
			})
		})
	}
}
