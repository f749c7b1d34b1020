package lease

import (
	"bytes"
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/transport/sim"
)

// lastToken takes and releases a lease ten times.
func (w *world) lastToken() (token Token) {
	for range 10 {
		held := w.acquire(w.of("a"), "job")
		token = held.Token()
		held.Release()
	}
	return token
}

func (w *world) backup() []byte {
	var b bytes.Buffer
	require.NoError(w.T(), w.of(w.leader()).Node().Backup(background, &b))
	return b.Bytes()
}

// replaceGroup crashes the group, and starts another one a second later. That is empty if backup is nil.
func (w *world) replaceGroup(backup []byte) {
	for _, name := range group {
		w.crash(name)
	}
	time.Sleep(time.Second)
	for _, name := range group {
		storage := raft.NewMemoryStorage()
		if backup != nil {
			identity := raft.Identity{Group: groupName, Node: name}
			require.NoError(w.T(), raft.Restore(storage, identity, raft.Membership{Voters: group}, bytes.NewReader(backup)))
		}
		w.disks[name].MemoryStorage = storage
		w.Restart(name, w.start)
	}
}

func TestTokensRiseInALaterGroup(t *testing.T) {
	// Each function returns the highest token that an earlier group has granted.
	for name, replace := range map[string]func(w *world) Token{
		"it starts empty": func(w *world) Token {
			defer w.replaceGroup(nil)
			return w.lastToken()
		},
		"one backup is restored twice": func(w *world) Token {
			backup := w.backup()
			w.replaceGroup(backup)
			defer w.replaceGroup(backup)
			return w.lastToken()
		},
		"it is restored with clocks in the past": func(w *world) Token {
			defer w.replaceGroup(w.backup())
			defer w.setClocks(-20 * year)
			return w.lastToken()
		},
		"all clocks were ahead for a leader after the backup": func(w *world) Token {
			defer w.replaceGroup(w.backup())
			w.setClocks(3 * year)
			defer w.setClocks(0)
			time.Sleep(testTTL)
			w.lead(without(w.leader())[0])
			return w.lastToken()
		},
		"the original is restored after a second group": func(w *world) Token {
			defer w.replaceGroup(w.backup())
			w.replaceGroup(nil)
			return w.lastToken()
		},
	} {
		for founder, simulate := range map[string]func(*testing.T, sim.Config, func(*testing.T, *world)){
			"format 1": simulateOldGroup, "format 4": simulate,
		} {
			t.Run(name+"/"+founder, func(t *testing.T) {
				simulate(t, sim.Config{}, func(t *testing.T, w *world) {
					stored := replace(w)
					require.Greater(t, w.acquire(w.of("b"), "job").Token(), stored)
				})
			})
		}
	}
}

func TestFirstTokenIsTheTimeOfTheGroup(t *testing.T) {
	for _, wrong := range group { // one of them is the first leader
		simulate(t, sim.Config{Seed: 1}, func(t *testing.T, w *world) {
			w.SetClock(wrong, 3*year)
			require.WithinDuration(t, time.Now(), time.UnixMicro(int64(w.lastToken())), testTTL)
		})
	}
}

func TestExistingGroupKeepsItsFormatAndItsTokens(t *testing.T) {
	simulateOldGroup(t, sim.Config{}, func(t *testing.T, w *world) {
		before := w.lastToken()
		w.lead(without(w.leader())[0])
		for _, name := range group { // the next leader has a state that is behind its log
			w.crash(name)
			w.Restart(name, w.start)
		}
		after := w.lastToken()
		require.Greater(t, after, before)
		require.Less(t, after, Token(100))
		require.False(t, w.of("a").member.accepts(format2))
	})
}

// Its id could be that of a session of an earlier group.
func TestNoSessionOpensBeforeTheOffsetIsSet(t *testing.T) {
	simulate(t, sim.Config{}, func(t *testing.T, w *world) {
		opening := (&command{kind: openSession, node: "x"}).append(nil)
		require.ErrorIs(t, w.of("a").member.checkCommand(opening), errNotReady)
		require.NoError(t, w.of(w.leader()).member.checkCommand(opening))
	})
}

func TestHolderLosesItsLeaseIfTheGroupStartsEmpty(t *testing.T) {
	simulate(t, sim.Config{}, func(t *testing.T, w *world) {
		first := w.acquire(w.connect("x"), "job")
		for _, name := range group {
			w.Hold("x", name) // its renewal arrives when y has the first session of the new group
		}
		w.replaceGroup(nil)
		second := w.acquire(w.connect("y"), "job")
		for _, name := range group {
			w.Release("x", name)
		}
		time.Sleep(testTTL)
		require.Greater(t, second.Token(), first.Token())
		require.ErrorIs(t, context.Cause(first.Context()), ErrLost)
		require.NoError(t, second.Context().Err())
	})
}
