package table_test

import (
	"context"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/anishathalye/porcupine"

	"github.com/parley-go/parley/raft/table"
)

// A history has the calls that have taken effect, or may have.
type history struct {
	cluster *cluster
	clock   *atomic.Int64

	mu         sync.Mutex
	operations []porcupine.Operation
	finished   [clientCount]int // as in state
	uncertain  int
}

// perform makes a call, and after a write also a read through Local on the same node.
func (h *history) perform(c call, db *table.DB) {
	ctx, cancel := context.WithTimeout(context.Background(), 8*time.Second)
	defer cancel()
	began := h.clock.Add(1)
	o, err := c.run(ctx, db)
	o.uncertain = c.writes() && h.cluster.isUncertain(c.began, err)
	if c.kind == "rewrite" {
		h.addRewrite(c, began, o, err)
	} else if err == nil || o.uncertain {
		h.add(c, began, o)
	}
	if err != nil || !c.writes() || ctx.Err() != nil {
		return
	}

	// It may see any moment after the write has taken effect, which can be before that has returned.
	local := call{kind: "local", client: c.client}
	if o, err := local.run(ctx, db); err == nil {
		h.add(local, began, o)
	}
}

// addRewrite adds a call for each key, because a Rewrite is a series of transactions. After any error, each row
// that its function has got may be done.
func (h *history) addRewrite(c call, began int64, o outcome, err error) {
	for key, given := range o.read {
		c.key = key
		if err == nil || given != 0 {
			h.add(c, began, outcome{uncertain: err != nil})
		}
	}
}

func (h *history) add(c call, began int64, o outcome) {
	h.mu.Lock()
	defer h.mu.Unlock()
	c.follows = h.finished[c.client]
	op := porcupine.Operation{ClientId: c.client, Input: c, Call: began, Output: o, Return: h.clock.Add(1)}
	if o.uncertain {
		op.Return = math.MaxInt64
		h.uncertain++
	} else {
		h.finished[c.client]++
	}
	h.operations = append(h.operations, op)
}

// narrowed returns the calls, but each write of a new value has only the instant at which it was first applied. That
// allows fewer orders, so it hides no fault, and spares porcupine most of its search.
func (h *history) narrowed(past *timeline) (operations []porcupine.Operation) {
	for _, op := range h.operations {
		c := op.Input.(call)
		commit := past.commits[c.value]
		at := past.moments[commit].at
		if commit != 0 && op.Call < at && at < op.Return {
			op.Call = at
			op.Return = at
		}
		alwaysShows := c.kind == "put" || c.kind == "put with TTL" || c.kind == "rotate" // swaps can share a commit
		if isVoid := op.Output.(outcome).uncertain && alwaysShows && commit == 0; !isVoid {
			operations = append(operations, op)
		}
	}
	return operations
}
