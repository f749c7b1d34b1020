package ring

import (
	"fmt"
	"iter"
	"maps"
	"slices"
	"sync"

	"github.com/parley-go/parley/internal/opaque"
)

// A Directory assigns single keys to nodes of your choice, and leaves all other
// keys to another Partitioner. Use it for a large tenant with a node of its own, or
// for a key that has to be near its users.
//
// Save a Directory with MarshalBinary or as JSON. To load it, create a Directory
// with the same fallback, and call UnmarshalBinary or UnmarshalJSON.
//
// All methods are safe for concurrent use. The zero value is an empty Directory
// without a fallback. A Directory must not be copied.
type Directory struct {
	OpaqueDirectory opaque.Field // always nil; makes an encoder fail that would lose the state

	fallback Partitioner

	mu    sync.RWMutex
	nodes map[string]string // by key; guarded by mu
}

// NewDirectory returns an empty Directory. Keys that are not assigned belong to the
// owner that fallback gives them. If fallback is nil, they have no owner.
func NewDirectory(fallback Partitioner) *Directory { return &Directory{fallback: fallback} }

// Owner returns the node that the key is assigned to, or else its owner in the
// fallback.
func (d *Directory) Owner(key string) (name string, ok bool) {
	d.mu.RLock()
	name, ok = d.nodes[key]
	d.mu.RUnlock()
	if ok || d.fallback == nil {
		return name, ok
	}
	return d.fallback.Owner(key)
}

// Assign assigns a key to a node. It replaces an earlier assignment.
func (d *Directory) Assign(key, node string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.nodes == nil {
		d.nodes = make(map[string]string)
	}
	d.nodes[key] = node
}

// Unassign removes the assignment of a key and reports whether there was one.
func (d *Directory) Unassign(key string) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	_, assigned := d.nodes[key]
	delete(d.nodes, key)
	return assigned
}

// Len returns the number of keys that are assigned.
func (d *Directory) Len() int {
	d.mu.RLock()
	defer d.mu.RUnlock()
	return len(d.nodes)
}

// All yields the assigned keys in ascending order, each with its node. It does not
// see changes that are made after the call.
func (d *Directory) All() iter.Seq2[string, string] {
	nodes := d.copyNodes()
	return func(yield func(string, string) bool) {
		for _, key := range slices.Sorted(maps.Keys(nodes)) {
			if !yield(key, nodes[key]) {
				return
			}
		}
	}
}

// AppendBinary appends the encoding of all assignments to b. Equal assignments have
// equal encodings. The error is always nil.
func (d *Directory) AppendBinary(b []byte) ([]byte, error) {
	return appendAssignments(b, d.copyNodes()), nil
}

// MarshalBinary returns the encoding of all assignments, like AppendBinary.
func (d *Directory) MarshalBinary() ([]byte, error) { return d.AppendBinary(nil) }

// UnmarshalBinary replaces all assignments by those that AppendBinary encoded, and
// keeps the fallback. The error is ErrCorrupt or ErrNewerFormat, and d is unchanged
// then.
func (d *Directory) UnmarshalBinary(data []byte) error {
	nodes, err := decodeAssignments(data)
	if err == nil {
		d.setNodes(nodes)
	}
	return err
}

// MarshalJSON returns an object with the nodes by key, such as {"tenant:1":"a"}. It
// returns an error if a key or a node is not valid UTF-8.
func (d *Directory) MarshalJSON() ([]byte, error) { return marshalAssignments(d.copyNodes()) }

// UnmarshalJSON replaces all assignments by those that MarshalJSON encoded, and
// keeps the fallback. null leaves d unchanged. The error is ErrCorrupt, also for a
// key that occurs twice or has the node null, and d is unchanged then.
func (d *Directory) UnmarshalJSON(data []byte) error {
	nodes, err := unmarshalAssignments(data, false)
	if err == nil && nodes != nil {
		d.setNodes(nodes)
	}
	return err
}

// String returns the nodes by key, such as map[tenant:1:a].
func (d *Directory) String() string { return fmt.Sprint(d.copyNodes()) }

func (d *Directory) copyNodes() map[string]string {
	d.mu.RLock()
	defer d.mu.RUnlock()
	nodes := make(map[string]string, len(d.nodes))
	maps.Copy(nodes, d.nodes)
	return nodes
}

func (d *Directory) setNodes(nodes map[string]string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.nodes = nodes
}
