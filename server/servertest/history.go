package servertest

import (
	"maps"
	"math"
	"slices"
	"sync"

	"github.com/cespare/xxhash/v2"
)

// unknownIndex is the index of the last command of a machine whose state has an unknown origin.
const unknownIndex = math.MaxUint64

// A history has what the first node of a group has seen at each index. It is safe for concurrent use.
type history struct {
	mu        sync.Mutex
	commands  map[uint64]command
	results   map[uint64]command
	states    map[uint64]*sample // by the index of the next command
	snapshots map[uint64]uint64  // from the hash of a snapshot to the index of its last command
}

// A command is a raft.Command as one node has applied it.
type command struct {
	index     uint64
	previous  uint64 // the index of the command before it: 0 for none, or unknownIndex
	data      []byte
	result    []byte
	inSession bool
	witness   witness
}

// A witness is a state machine at the time at which it gives a result or a state.
type witness struct {
	node     string
	restored bool // it has restored a snapshot
	batched  bool // its latest call of Apply had several commands
}

type sample struct {
	state   []byte
	witness witness
	seenBy  []string // nodes
}

func newHistory() *history {
	return &history{
		commands: map[uint64]command{}, results: map[uint64]command{},
		states: map[uint64]*sample{}, snapshots: map[uint64]uint64{},
	}
}

// addCommand returns the first command that was added for the index of c.
func (h *history) addCommand(c command) (first command) {
	h.mu.Lock()
	defer h.mu.Unlock()
	return loadOrStore(h.commands, c.index, c)
}

// addResult returns the first command whose result was added for the index of c.
func (h *history) addResult(c command) (first command) {
	h.mu.Lock()
	defer h.mu.Unlock()
	return loadOrStore(h.results, c.index, c)
}

// addState returns the first sample of the state before a command.
func (h *history) addState(next uint64, state []byte, w witness) (first sample) {
	h.mu.Lock()
	defer h.mu.Unlock()
	s := loadOrStore(h.states, next, &sample{state: state, witness: w})
	s.seenBy = append(s.seenBy, w.node)
	return *s
}

// lastAgreement returns the last index below next before which two nodes have compared their states,
// or 0.
func (h *history) lastAgreement(a, b string, next uint64) (last uint64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for index, s := range h.states {
		if index < next && slices.Contains(s.seenBy, a) && slices.Contains(s.seenBy, b) {
			last = max(last, index)
		}
	}
	return last
}

// addSnapshot records the index of the last command in a snapshot. It becomes unknownIndex if the same
// bytes are written at different indexes.
func (h *history) addSnapshot(snapshot []byte, last uint64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if hash := xxhash.Sum64(snapshot); loadOrStore(h.snapshots, hash, last) != last {
		h.snapshots[hash] = unknownIndex
	}
}

// lastCommandOf returns the index of the last command in a snapshot, or unknownIndex.
func (h *history) lastCommandOf(snapshot []byte) uint64 {
	h.mu.Lock()
	defer h.mu.Unlock()
	return loadOrStore(h.snapshots, xxhash.Sum64(snapshot), unknownIndex)
}

// find returns the commands that match, in their order.
func (h *history) find(match func(command) bool) (found []command) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, index := range slices.Sorted(maps.Keys(h.commands)) {
		if c := h.commands[index]; match(c) {
			found = append(found, c)
		}
	}
	return found
}

func loadOrStore[V any](m map[uint64]V, key uint64, value V) V {
	if old, ok := m[key]; ok {
		return old
	}
	m[key] = value
	return value
}
