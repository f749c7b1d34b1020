package numbers

import (
	"errors"
	"path/filepath"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/internal/testkit/extremes"
	"github.com/parley-go/parley/quorum"
	"github.com/parley-go/parley/quorum/bolt"
	"github.com/parley-go/parley/transport/sim"
	"github.com/parley-go/parley/vclock"
)

func quorumSubjects() []subject {
	return []subject{
		extremes.Subject[quorum.Config]{
			Bases:   []quorum.Config{{Ring: ringOf(abc...)}},
			Accepts: acceptsQuorum,
			Work: simulated(func(t *testing.T, w *sim.World, c quorum.Config) int {
				return useStore(t, w, c) + useSiblings(t, w, c)
			}),
		},
		requestSubject(func(t *testing.T, s *quorum.Store, r quorum.Read) error {
			_, err := s.Get(within(t, time.Minute), "key", r)
			return err
		}),
		requestSubject(func(t *testing.T, s *quorum.Store, r quorum.Range) error {
			_, _, err := s.List(within(t, time.Minute), r)
			return err
		}),
		extremes.Subject[bolt.Config]{
			Accepts: func(c bolt.Config) bool {
				_, err := bolt.Open(unusableDir, c)
				return !errors.Is(err, quorum.ErrInvalid)
			},
			Work: func(t *testing.T, c bolt.Config) int {
				return count(1, func(int) bool { return starts(bolt.Open(filepath.Join(t.TempDir(), "records"), c)) })
			},
		},
	}
}

func acceptsQuorum(c quorum.Config) bool {
	node := loneNode()
	defer node.Close()
	c.Transport, c.Storage = node, quorum.NewMemory()
	return starts(quorum.Start(c))
}

// startMembers returns one of three members, after the cluster has had time to form. The names of
// the members begin with prefix.
func startMembers[S interface{ Close() error }](t *testing.T, w *sim.World, prefix string, c quorum.Config, start func(quorum.Config) (S, error)) (member S) {
	names := []string{prefix + "a", prefix + "b", prefix + "c"}
	c.Ring = ringOf(names...)
	for _, name := range names {
		c.Transport, c.Storage = w.Join(name), quorum.NewMemory()
		if c.Seed != 0 {
			c.Seed ^= uint64(name[len(prefix)]) // each node needs its own
		}
		started := must(start(c))
		t.Cleanup(func() { require.NoError(t, started.Close()) })
		member = started
	}
	sleep(200 * time.Millisecond)
	return member
}

func useStore(t *testing.T, w *sim.World, c quorum.Config) int {
	store := startMembers(t, w, "store-", c, quorum.Start)
	return count(3, func(i int) bool {
		key := strconv.Itoa(i)
		if !succeeds(store.Put(within(t, 50*time.Millisecond), key, []byte(key), quorum.Version{})) {
			return false
		}
		found, err := store.Get(within(t, 50*time.Millisecond), key)
		value, _ := found.Newest()
		require.True(t, err != nil || string(value) == key, "the value is %q", value)
		return err == nil
	})
}

func useSiblings(t *testing.T, w *sim.World, c quorum.Config) int {
	siblings := startMembers(t, w, "siblings-", c, quorum.StartSiblings)
	return count(3, func(int) bool {
		return siblings.Put(within(t, 50*time.Millisecond), "key", []byte("value"), vclock.Clock{}) == nil
	})
}

// requestSubject is for the options of a call. The call itself checks them, so Accepts returns true
// and the job allows only ErrInvalid.
func requestSubject[R any](call func(t *testing.T, s *quorum.Store, request R) error) subject {
	return extremes.Subject[R]{
		Accepts: func(R) bool { return true },
		Work: simulated(func(t *testing.T, w *sim.World, request R) int {
			if err := call(t, startMembers(t, w, "", quorum.Config{}, quorum.Start), request); err != nil {
				require.ErrorIs(t, err, quorum.ErrInvalid)
			}
			return 1
		}),
	}
}
