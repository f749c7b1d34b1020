package keys

import (
	"context"
	"fmt"
	"io"
	"sync/atomic"
	"testing"
	"time"

	"github.com/parley-go/parley/quorum"
	"github.com/parley-go/parley/vclock"
)

// A slowDisk takes 10 ms for each Get and Put while slow is set.
type slowDisk struct {
	*quorum.Memory
	slow atomic.Bool
}

func (d *slowDisk) wait() {
	if d.slow.Load() {
		time.Sleep(10 * time.Millisecond)
	}
}

func (d *slowDisk) Get(key string) (quorum.Record, error) {
	d.wait()
	return d.Memory.Get(key)
}

func (d *slowDisk) Put(key string, record quorum.Record) error {
	d.wait()
	return d.Memory.Put(key, record)
}

type replica interface {
	io.Closer
	Ready(context.Context) error
}

// startReplicas starts three nodes. The disk of the first is slow, so it answers last.
func startReplicas[S replica](r *run, start func(quorum.Config) (S, error)) (stores []S) {
	var disks []*slowDisk
	for _, name := range abc {
		disk := &slowDisk{Memory: quorum.NewMemory()}
		disks = append(disks, disk)
		stores = append(stores, closing(r, must(start(quorum.Config{Transport: r.Join(name), Ring: ringOf(abc...), Storage: disk}))))
	}
	for _, store := range stores {
		check(store.Ready(r.ctx))
	}
	time.Sleep(time.Second)
	disks[0].slow.Store(true)
	return stores
}

// withStore gives user2 a value, runs a program that uses only user1, and reads both from all nodes.
func withStore(program func(r *run, store *quorum.Store)) func(*run) {
	return func(r *run) {
		stores := startReplicas(r, quorum.Start)
		must(stores[0].Put(r.ctx, "user2", []byte("of user2"), quorum.Version{}))
		time.Sleep(time.Second)
		program(r, stores[0])
		r.reuse()
		time.Sleep(time.Second)
		for _, key := range []string{"user1", "user2"} {
			value, err := stores[1].Get(r.ctx, key, quorum.Read{R: 3})
			r.Note(key, fmt.Sprintf("%q", value.Siblings), err)
		}
	}
}

func TestStore(t *testing.T) {
	put := func(r *run, s *quorum.Store) {
		must(s.Put(r.ctx, r.Text("user1"), r.Bytes("of user1"), quorum.Version{}))
	}
	programs{
		"Put": withStore(put),
		"Put,far replica": withStore(func(r *run, s *quorum.Store) {
			r.delay("a", "c", 50*time.Millisecond)
			for range 3 {
				put(r, s)
				r.reuse()
			}
		}),
		"Put,hint": withStore(func(r *run, s *quorum.Store) {
			r.Cut("a", "c")
			put(r, s)
		}),
		"PutUntil,timeout": withStore(func(r *run, s *quorum.Store) {
			r.timedOut(errorOf(s.PutUntil(r.tooShort(), r.Text("user1"), r.Bytes("of user1"), time.Now().Add(time.Hour), quorum.Version{})))
		}),
		"Delete": withStore(func(r *run, s *quorum.Store) { must(s.Delete(r.ctx, r.Text("user1"), quorum.Version{})) }),
		"Get,repair": withStore(func(r *run, s *quorum.Store) {
			r.Cut("a", "c")
			must(s.Put(r.ctx, "user1", []byte("of user1"), quorum.Version{}))
			r.Mend("a", "c")
			must(s.Get(r.ctx, r.Text("user1"), quorum.Read{R: 1, Session: new(quorum.Session)}))
		}),
		"Get,timeout": withStore(func(r *run, s *quorum.Store) { r.timedOut(errorOf(s.Get(r.tooShort(), r.Text("user1")))) }),
		"List": withStore(func(r *run, s *quorum.Store) {
			r.Note(s.List(r.ctx, quorum.Range{Prefix: r.Text("user"), After: r.Text("user1")}))
		}),
		"List,timeout": withStore(func(r *run, s *quorum.Store) {
			_, _, err := s.List(r.tooShort(), quorum.Range{Prefix: r.Text("user1"), After: r.Text("user1")})
			r.timedOut(err)
		}),
		"ListFunc": withStore(func(r *run, s *quorum.Store) {
			all := func(string, []byte) (bool, error) { return true, nil }
			r.Note(s.ListFunc(r.ctx, quorum.Range{Prefix: r.Text("user"), After: r.Text("user1")}, all))
		}),
	}.check(t)
}

func withSiblings(program func(r *run, store *quorum.Siblings)) func(*run) {
	return func(r *run) {
		stores := startReplicas(r, quorum.StartSiblings)
		program(r, stores[0])
		r.reuse()
		time.Sleep(time.Second)
		for _, key := range []string{"user1", "user2"} {
			values, _, err := stores[1].Get(r.ctx, key)
			r.Note(key, fmt.Sprintf("%q", values), err)
		}
	}
}

func TestSiblings(t *testing.T) {
	programs{
		"Get,timeout": withSiblings(func(r *run, s *quorum.Siblings) {
			_, _, err := s.Get(r.tooShort(), r.Text("user1"))
			r.timedOut(err)
		}),
		"Put,hint": withSiblings(func(r *run, s *quorum.Siblings) {
			r.Cut("a", "c")
			check(s.Put(r.ctx, r.Text("user1"), r.Bytes("of user1"), vclock.Clock{}))
		}),
		"Delete,timeout": withSiblings(func(r *run, s *quorum.Siblings) {
			r.timedOut(s.Delete(r.tooShort(), r.Text("user1"), vclock.Clock{}))
		}),
	}.check(t)
}
