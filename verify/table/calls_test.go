package table_test

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"math/rand/v2"
	"strings"
	"time"

	"github.com/anishathalye/porcupine"

	"github.com/parley-go/parley/raft/table"
)

const (
	clientCount = 6
	rewritten   = 1_000_000 // what a Rewrite adds to a value
)

// The rows are the values of the three keys with modelPrefix. 0 means none.
type rows [3]int

const modelPrefix = "k"

func modelKey(i int) string { return fmt.Sprint(modelPrefix, i) }

func numberOf(modelKey string) int { return int(modelKey[len(modelPrefix)] - '0') }

// recordOf returns what is stored for a value. It moves in the indexes, but none refuses it.
func recordOf(value int) oldRecord { return oldRecord{ID: value, Group: value % groups} }

// A state is what the model knows. A row expires there only when a call finds it missing.
type state struct {
	rows     rows
	deadline [3]int64         // in Unix nanoseconds; the row must not expire earlier. 0 means no TTL.
	finished [clientCount]int // the calls of each client that have taken effect, without the uncertain ones
}

func (s *state) set(key, value int, deadline int64) {
	s.rows[key] = value
	s.deadline[key] = deadline
}

type call struct {
	kind       string
	client     int
	key, value int
	ttl        time.Duration
	began      time.Time
	follows    int // it takes effect after so many calls of its client, also if it overlaps them
}

type outcome struct {
	read      rows
	refused   bool // because the row has a TTL
	uncertain bool
	ended     time.Time
}

// drawCall draws only reads in two of ten seconds, so that rows live long enough to expire.
func drawCall(r *rand.Rand, client, value int) call {
	kinds := []string{"get", "list", "put", "put with TTL", "put with TTL", "delete", "swap", "rotate", "rewrite", "purge"}
	if time.Now().Unix()%10 >= 8 {
		kinds = kinds[:2]
	}
	return call{
		kind: kinds[r.IntN(len(kinds))], client: client, key: r.IntN(3), value: value,
		ttl: time.Duration(1+r.IntN(1500)) * time.Millisecond, began: time.Now(),
	}
}

func (c call) writes() bool { return c.kind != "get" && c.kind != "list" }

// reads reports whether the outcome has the value of a key.
func (c call) reads(key int) bool {
	switch c.kind {
	case "list", "local", "last", "rotate":
		return true
	case "get", "swap":
		return key == c.key
	}
	return false
}

// step reports whether a call can have an outcome in a state, and returns the next state.
func (c call) step(s state, o outcome) (bool, state) {
	if s.finished[c.client] < c.follows {
		return false, s
	}
	if !o.uncertain {
		s.finished[c.client]++
	}
	if o.refused {
		return s.deadline[c.key] != 0, s
	}

	var read rows
	for key, deadline := range s.deadline {
		if !c.reads(key) {
			continue
		}
		isLateEnough := o.uncertain || deadline <= o.ended.UnixNano() // an uncertain call can commit after its end
		mayExpire := deadline != 0 && isLateEnough
		mustExpire := c.kind == "last"
		if mayExpire && (o.read[key] == 0 || mustExpire) {
			s.set(key, 0, 0)
		}
		read[key] = s.rows[key]
	}

	switch c.kind {
	case "put":
		s.set(c.key, c.value, 0)
	case "put with TTL":
		s.set(c.key, c.value, c.began.Add(c.ttl).UnixNano())
	case "delete", "purge":
		s.set(c.key, 0, 0)
	case "swap":
		if s.deadline[c.key] != 0 { // it would have been refused
			return o.uncertain, s
		}
		s.set(c.key, c.value, 0)
	case "rotate": // it reads all keys, and a write skew would let two rotations read the same rows
		s.set((c.key+1)%3, s.rows[c.key], 0)
		s.set(c.key, c.value, 0)
	case "rewrite":
		if s.rows[c.key] != 0 {
			s.rows[c.key] += rewritten
		}
	}
	return o.uncertain || o.read == read, s
}

var model = porcupine.Model{
	Init: func() any { return state{} },
	Step: func(s, input, output any) (bool, any) { return input.(call).step(s.(state), output.(outcome)) },
}

// run makes a call. With an error, the outcome has what the last run of its function has read.
func (c call) run(ctx context.Context, db *table.DB) (o outcome, err error) {
	t, key := table.Of[oldRecord](db, tableName), modelKey(c.key)
	permanent := t.WithoutTTL()
	value := recordOf(c.value)
	list := func(scan iter.Seq2[table.Row[oldRecord], error]) error {
		o.read = rows{}
		for r, err := range scan {
			if err != nil {
				return err
			}
			o.read[numberOf(r.Key)] = r.Value.ID
		}
		return nil
	}
	switch c.kind {
	case "get":
		var r table.Row[oldRecord]
		r, err = t.Get(ctx, key)
		o.read[c.key] = r.Value.ID
		if errors.Is(err, table.ErrNotFound) {
			err = nil
		}
	case "list", "last":
		err = list(t.Scan(ctx, modelPrefix, ""))
	case "local":
		err = list(t.Local().Scan(ctx, modelPrefix, ""))
	case "put":
		err = permanent.Put(ctx, key, value)
	case "put with TTL":
		err = t.WithTTL(c.ttl).Put(ctx, key, value)
	case "delete":
		err = t.Delete(ctx, key)
	case "swap":
		_, err = t.Update(ctx, key, func(v *oldRecord, _ bool) error {
			o.read[c.key] = v.ID
			*v = value
			return nil
		})
		if err != nil && strings.Contains(err.Error(), "has a TTL") {
			o.refused = true
			err = nil
		}
	case "rotate":
		err = db.Atomically(ctx, func(tx *table.Tx) error {
			in, next := permanent.In(tx), modelKey((c.key+1)%3)
			err := list(in.Scan(modelPrefix, ""))
			if o.read[c.key] == 0 {
				return errors.Join(err, in.Delete(next), in.Put(key, value))
			}
			return errors.Join(err, in.Put(next, recordOf(o.read[c.key])), in.Put(key, value))
		})
	case "rewrite":
		err = t.Rewrite(ctx, modelPrefix, func(_ *table.Tx, r *table.Row[oldRecord]) error {
			o.read[numberOf(r.Key)] = r.Value.ID
			r.Value = recordOf(r.Value.ID + rewritten)
			return nil
		})
	case "purge":
		err = t.Rewrite(ctx, key, func(_ *table.Tx, r *table.Row[oldRecord]) error {
			r.Deleted = true
			return nil
		})
	}
	o.ended = time.Now()
	return o, err
}
