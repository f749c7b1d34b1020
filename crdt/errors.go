package crdt

import (
	"errors"
	"fmt"

	"github.com/parley-go/parley/internal/binaryvalue"
	"github.com/parley-go/parley/internal/calloutcome"
	"github.com/parley-go/parley/vclock"
)

const (
	// MaxName is the maximum length of a replica name in bytes. Changing a state under a
	// longer name panics.
	MaxName = vclock.MaxName - idSize
	// MaxReplicas is the maximum number of replicas in an encoded clock, such as the result of
	// Seen. States can have more, but should be pruned long before.
	MaxReplicas = vclock.MaxEntries
	// MaxCounter is the maximum number of changes that one replica makes to a state.
	MaxCounter = vclock.MaxCounter
)

var (
	// ErrCorrupt reports that data is not a valid encoding of the type that it was
	// decoded into.
	ErrCorrupt = errors.New("crdt: corrupt encoding")
	// ErrNewerFormat reports that data was encoded by a newer version of this module. The
	// data is valid, so keep it. This happens while servers are upgraded one by one.
	ErrNewerFormat = binaryvalue.ErrNewerFormat
	// ErrTooLarge reports that a replica has made more than MaxCounter changes, or that the
	// name of a replica exceeds MaxName.
	ErrTooLarge = errors.New("crdt: too large")
	// ErrUnsupported reports that an element, key or value cannot be encoded. The
	// package documentation lists the types that can. It also reports a saved struct
	// with a field that its type does not have.
	ErrUnsupported = binaryvalue.ErrUnsupported
	// ErrRights reports that a replica has tried to take or give more of a
	// BoundedCounter than it has the right to.
	ErrRights = calloutcome.New("crdt: not enough rights")
)

func corrupt(format string, args ...any) error {
	return fmt.Errorf("%w: "+format, append([]any{ErrCorrupt}, args...)...)
}

// Messages of panics. A change that cannot be kept panics, like a write to a nil map.
const (
	readOnly       = "crdt: cannot change a read-only state: use a state from a New function with a replica name, and merge this one into it"
	readOnlyInMap  = "crdt: a value in an ORMap can only be changed within Update"
	mergedWithMap  = "crdt: a value in an ORMap can only be merged with its map"
	decodedWithMap = "crdt: a value in an ORMap can only be decoded with its map"
)
