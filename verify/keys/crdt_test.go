package keys

import (
	"encoding"
	"testing"

	"github.com/parley-go/parley/crdt"
	"github.com/parley-go/parley/vclock"
)

// A profile is a value with each kind of memory that a caller can reuse.
type profile struct {
	Name    string
	Picture []byte
	Groups  map[string][]string
}

func (r *run) profile() profile {
	return profile{r.Text("user1"), r.Bytes("picture1"), map[string][]string{r.Text("group1"): {r.Text("role1")}}}
}

// replica returns a name with an ID, so that both runs of a program have the same encodings.
func (r *run) replica() string { return r.Text("web#1") }

// noteEncodings notes states or deltas after the memory of their arguments was reused.
func (r *run) noteEncodings(states ...encoding.BinaryMarshaler) {
	r.reuse()
	for _, state := range states {
		r.Note(must(state.MarshalBinary()))
	}
}

func TestCRDTs(t *testing.T) {
	programs{
		"GSet": func(r *run) {
			s := new(crdt.GSet[string])
			r.noteEncodings(s, s.Add("user1", "ann"), s.Add(r.Text("user1")))
		},
		"TwoPhaseSet": func(r *run) {
			s := new(crdt.TwoPhaseSet[string])
			r.noteEncodings(s, s.Add(r.Text("user1")), s.Remove(r.Text("guest1")))
		},
		"LWWSet": func(r *run) {
			s := new(crdt.LWWSet[string])
			r.noteEncodings(s, s.Add(1, r.Text("user1")), s.Remove(2, r.Text("guest1")))
		},
		"ORSet": func(r *run) {
			s := crdt.NewORSet[string](r.replica())
			r.noteEncodings(s, s.Add(r.Text("user1"), "guest1"), s.Remove(r.Text("guest1")))
		},
		"RWSet": func(r *run) {
			s := crdt.NewRWSet[string](r.replica())
			r.noteEncodings(s, s.Add(r.Text("user1")), s.Remove(r.Text("guest1")))
		},
		"ORMap": func(r *run) {
			m := crdt.NewORMap[string, cart](r.replica())
			m.Update("guest1", add("tea"))
			r.noteEncodings(m, m.Update(r.Text("user1"), add(r.Text("item1"))), m.Remove(r.Text("guest1")))
		},
		"LWWMap": func(r *run) {
			m := crdt.NewLWWMap[string, profile](r.replica())
			r.noteEncodings(m, m.Set(1, r.Text("user1"), r.profile()), m.Remove(2, r.Text("guest1")))
		},
		"LWWRegister": func(r *run) {
			register := crdt.NewLWWRegister[[]byte](r.replica())
			r.noteEncodings(register, register.Set(1, r.Bytes("picture1")))
		},
		"MVRegister": func(r *run) {
			register := crdt.NewMVRegister[profile](r.replica())
			r.noteEncodings(register, register.Set(r.profile()))
		},
		"counters": func(r *run) {
			views, likes := crdt.NewGCounter(r.replica()), crdt.NewPNCounter(r.replica())
			r.noteEncodings(views, likes, views.Add(1), likes.Add(1))
		},
		"BoundedCounter": func(r *run) {
			seats := crdt.NewBoundedCounter(r.replica())
			seats.Add(2)
			r.noteEncodings(seats, must(seats.Give(r.Text("shop1"), 1)))
		},
	}.check(t)
}

func TestClocks(t *testing.T) {
	programs{
		"Clock": func(r *run) {
			var clock vclock.Clock
			clock.Tick(r.Text("web1"))
			clock.Tick(r.Text("web1"))
			clock.Add(vclock.Dot{Node: r.Text("shop1"), Counter: 1})
			r.noteEncodings(&clock)
		},
		"Siblings": func(r *run) {
			var siblings vclock.Siblings[profile]
			siblings.Put(r.Text("web1"), vclock.Clock{}, r.profile())
			siblings.Put(r.Text("web1"), vclock.Clock{}, r.profile())
			r.noteEncodings(&siblings)
		},
	}.check(t)
}
