package pbft

import (
	"fmt"
	"sync"
	"time"
)

// A watch knows for which call of the Storage or the StateMachine the loop waits. The loop cannot
// publish a status meanwhile, so Status asks the watch.
type watch struct {
	mu    sync.Mutex
	call  string // empty between calls
	since time.Time
}

func (w *watch) begin(call string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.call, w.since = call, time.Now()
}

func (w *watch) end() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.call = ""
}

// problem is empty unless the present call has taken longer than limit.
func (w *watch) problem(limit time.Duration) string {
	w.mu.Lock()
	defer w.mu.Unlock()
	if took := time.Since(w.since); w.call != "" && took > limit {
		return fmt.Sprintf("the node does not vote, because it has waited %v for %s", took.Round(time.Millisecond), w.call)
	}
	return ""
}
