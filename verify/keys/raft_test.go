package keys

import (
	"context"
	"errors"
	"io"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/raft/lease"
)

// A journal is a state machine that lists its commands.
type journal struct {
	mu       sync.Mutex
	commands []string
}

func (j *journal) Apply(commands []raft.Command) error {
	j.mu.Lock()
	defer j.mu.Unlock()
	for _, c := range commands {
		j.commands = append(j.commands, string(c.Data))
	}
	return nil
}

func (j *journal) Query(context.Context, []byte) ([]byte, error) {
	j.mu.Lock()
	defer j.mu.Unlock()
	return []byte(strings.Join(j.commands, " ")), nil
}

func (*journal) Snapshot() (func(io.Writer) error, error) { return nil, errors.ErrUnsupported }
func (*journal) Restore(io.Reader) error                  { return errors.ErrUnsupported }

// A proposer is a Node or a Client.
type proposer interface {
	Propose(context.Context, []byte) ([]byte, error)
	NewSession(context.Context) (*raft.Session, error)
}

// withProposers runs a program on the leader, on each follower and on a client.
func withProposers(program func(*run, proposer)) func(*run) {
	return func(r *run) {
		var proposers []proposer
		for _, name := range abc {
			config := raft.Config{Transport: r.Join(name), Voters: abc, Storage: raft.NewMemoryStorage(), StateMachine: new(journal), DisableSnapshots: true}
			proposers = append(proposers, closing(r, must(raft.Start(config))))
		}
		client := must(raft.Connect(r.Join("client"), abc...))
		must(client.Propose(r.ctx, []byte("first")))
		for _, p := range append(proposers, client) {
			time.Sleep(time.Second)
			program(r, p)
			r.reuse()
		}
		r.timedOut(errorOf(client.Query(r.tooShort(), r.Bytes("query1"))))
		time.Sleep(time.Second)
		r.Note(string(must(client.Query(r.ctx, nil))))
	}
}

func TestRaft(t *testing.T) {
	programs{
		"Propose":         withProposers(func(r *run, p proposer) { must(p.Propose(r.ctx, r.Bytes("add1"))) }),
		"Propose,timeout": withProposers(func(r *run, p proposer) { r.timedOut(errorOf(p.Propose(r.tooShort(), r.Bytes("add1")))) }),
		"Session.Propose,timeout": withProposers(func(r *run, p proposer) {
			session := must(p.NewSession(r.ctx))
			r.timedOut(errorOf(session.Propose(r.tooShort(), r.Bytes("add1"))))
		}),
	}.check(t)
}

// withLeases runs a program on a client, and on each node of the group.
func withLeases(program func(*run, *lease.Leases)) func(*run) {
	return func(r *run) {
		var all []*lease.Leases
		for _, name := range abc {
			host := closing(r, must(raft.NewHost(raft.HostConfig{Transport: r.Join(name)})))
			all = append(all, closing(r, must(lease.Start(host, lease.Config{Storage: raft.NewMemoryStorage(), Voters: abc}))))
		}
		for _, leases := range append(all, closing(r, must(lease.Connect(r.Join("worker"), abc...)))) {
			must(leases.Acquire(r.ctx, "first")).Release() // opens the session
			program(r, leases)
			r.reuse()
			time.Sleep(time.Second)
			r.Note(len(must(leases.List(r.ctx, "job2"))))
		}
	}
}

func idleJob(context.Context, time.Time, lease.Token) error { return nil }

func TestLeases(t *testing.T) {
	programs{
		"Acquire, AcquireWithin and TryAcquire": withLeases(func(r *run, l *lease.Leases) {
			held := must(l.Acquire(r.ctx, r.Text("job1")))
			defer held.Release()
			r.Note(errorOf(l.TryAcquire(r.ctx, r.Text("job1"))))
			r.Note(errorOf(l.AcquireWithin(r.ctx, r.Text("job1"), time.Second)))
			r.reuse()
		}),
		"Acquire,timeout": withLeases(func(r *run, l *lease.Leases) { r.timedOut(errorOf(l.Acquire(r.tooShort(), r.Text("job1")))) }),
		"Lead": withLeases(func(r *run, l *lease.Leases) {
			r.Note(l.Lead(r.within(time.Second), r.Text("job1"), func(context.Context, lease.Token) error { return nil }))
		}),
		"Once": withLeases(func(r *run, l *lease.Leases) { r.Note(l.Once(r.ctx, r.Text("job1"), time.Now(), idleJob)) }),
		"Once,timeout": withLeases(func(r *run, l *lease.Leases) {
			r.timedOut(errorOf(l.Once(r.tooShort(), r.Text("job1"), time.Now(), idleJob)))
		}),
		"Every": withLeases(func(r *run, l *lease.Leases) {
			r.timedOut(l.Every(r.within(3*time.Second), r.Text("job1"), time.Second, idleJob))
		}),
		"Leaders,a poller is shared": withLeases(func(r *run, l *lease.Leases) {
			other := r.within(2 * time.Second)
			for range 16 { // the most pollers that a node starts
				go func() {
					for range l.Leaders(other, "other") {
					}
				}()
			}
			r.Wait()
			for leader := range l.Leaders(r.within(time.Second), r.Text("job1")) {
				r.Note(leader.Node)
			}
		}),
		"List and Revoke,timeout": withLeases(func(r *run, l *lease.Leases) {
			r.timedOut(errorOf(l.List(r.tooShort(), r.Text("job1"))))
			r.timedOut(errorOf(l.Revoke(r.tooShort(), r.Text("job1"), 1)))
		}),
	}.check(t)
}
