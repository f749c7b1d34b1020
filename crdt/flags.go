package crdt

import (
	"strconv"

	"github.com/parley-go/parley/internal/opaque"
	"github.com/parley-go/parley/vclock"
)

// EWFlag is a flag that is on after it was enabled and disabled concurrently (enable wins). It
// is off at first. It behaves like an [ORSet] with a single element.
type EWFlag struct {
	OpaqueEWFlag opaque.Field // always nil; makes an encoder fail that would lose the state

	causalCRDT
}

// NewEWFlag returns a flag that is off and is changed under the name replica, like
// [NewORSet].
func NewEWFlag(replica string) *EWFlag {
	return &EWFlag{causalCRDT: newCausal(replica, new(orElements[struct{}]))}
}

// asSet returns the flag as a set that contains one element while the flag is on.
func (f *EWFlag) asSet() *ORSet[struct{}] { return &ORSet[struct{}]{causalCRDT: f.causalCRDT} }

// Enable switches the flag on and returns the delta.
func (f *EWFlag) Enable() *EWFlag { return &EWFlag{causalCRDT: f.asSet().Add(struct{}{}).causalCRDT} }

// Disable switches the flag off and returns the delta. A concurrent Enable wins.
func (f *EWFlag) Disable() *EWFlag {
	return &EWFlag{causalCRDT: f.asSet().Remove(struct{}{}).causalCRDT}
}

// Enabled reports whether the flag is on.
func (f *EWFlag) Enabled() bool { return f.asSet().Contains(struct{}{}) }

// Merge merges another state or delta into f and reports whether f has changed.
func (f *EWFlag) Merge(other *EWFlag) (changed bool) { return f.merge(&other.causalCRDT) }

// Since returns a delta with all changes that a peer with this clock lacks. The peer gets its
// clock from Seen.
func (f *EWFlag) Since(known vclock.Clock) *EWFlag { return &EWFlag{causalCRDT: f.since(known)} }

// AppendBinary appends the encoding of f to b. Equal flags have equal encodings. The error is
// ErrTooLarge.
func (f *EWFlag) AppendBinary(b []byte) ([]byte, error) {
	return f.appendBinary(b, kindEWFlag, f.newStore())
}

// MarshalBinary returns the encoding of f, like AppendBinary.
func (f *EWFlag) MarshalBinary() ([]byte, error) { return f.AppendBinary(nil) }

// UnmarshalBinary replaces f by what AppendBinary encoded, like [ORSet.UnmarshalBinary].
func (f *EWFlag) UnmarshalBinary(data []byte) error {
	return f.unmarshalBinary(data, kindEWFlag, f.newStore())
}

// MarshalJSON returns an object with the value and the state, such as
// {"value":true,"state":"AQsA..."}. UnmarshalJSON needs only the state.
func (f EWFlag) MarshalJSON() ([]byte, error) { return marshalJSON(&f) }

// UnmarshalJSON replaces f by what MarshalJSON encoded, like UnmarshalBinary.
func (f *EWFlag) UnmarshalJSON(data []byte) error { return unmarshalJSON(f, data) }

// String returns the value as JSON, such as true.
func (f EWFlag) String() string { return valueText(&f) }

func (f *EWFlag) valueJSON() ([]byte, error) { return strconv.AppendBool(nil, f.Enabled()), nil }

func (*EWFlag) newEmpty() *EWFlag                 { return new(EWFlag) }
func (*EWFlag) newStore() dotStore                { return new(orElements[struct{}]) }
func (*EWFlag) viewOf(parent *causalCRDT) *EWFlag { return &EWFlag{causalCRDT: *parent} }

// DWFlag is a flag that is off after it was enabled and disabled concurrently (disable wins).
// It is off at first. It behaves like an [RWSet] with a single element.
type DWFlag struct {
	OpaqueDWFlag opaque.Field // always nil; makes an encoder fail that would lose the state

	causalCRDT
}

// NewDWFlag returns a flag that is off and is changed under the name replica, like
// [NewORSet].
func NewDWFlag(replica string) *DWFlag {
	return &DWFlag{causalCRDT: newCausal(replica, new(rwElements[struct{}]))}
}

// asSet returns the flag as a set that contains one element while the flag is on.
func (f *DWFlag) asSet() *RWSet[struct{}] { return &RWSet[struct{}]{causalCRDT: f.causalCRDT} }

// Enable switches the flag on and returns the delta. A concurrent Disable wins.
func (f *DWFlag) Enable() *DWFlag { return &DWFlag{causalCRDT: f.asSet().Add(struct{}{}).causalCRDT} }

// Disable switches the flag off and returns the delta. It also wins against a concurrent
// Enable if the flag is off already.
func (f *DWFlag) Disable() *DWFlag {
	return &DWFlag{causalCRDT: f.asSet().Remove(struct{}{}).causalCRDT}
}

// Enabled reports whether the flag is on.
func (f *DWFlag) Enabled() bool { return f.asSet().Contains(struct{}{}) }

// Merge merges another state or delta into f and reports whether f has changed.
func (f *DWFlag) Merge(other *DWFlag) (changed bool) { return f.merge(&other.causalCRDT) }

// Compact drops the memory of Disable if every replica has seen it, and reports whether it
// did. stable is the same as for [RWSet.Compact]. In an ORMap, the key of a disabled flag
// stays until the flag is compacted.
func (f *DWFlag) Compact(stable vclock.Clock) bool { return f.asSet().Compact(stable) > 0 }

// Since returns a delta with all changes that a peer with this clock lacks. The peer gets its
// clock from Seen.
func (f *DWFlag) Since(known vclock.Clock) *DWFlag { return &DWFlag{causalCRDT: f.since(known)} }

// AppendBinary appends the encoding of f to b, like [EWFlag.AppendBinary].
func (f *DWFlag) AppendBinary(b []byte) ([]byte, error) {
	return f.appendBinary(b, kindDWFlag, f.newStore())
}

// MarshalBinary returns the encoding of f, like AppendBinary.
func (f *DWFlag) MarshalBinary() ([]byte, error) { return f.AppendBinary(nil) }

// UnmarshalBinary replaces f by what AppendBinary encoded, like [ORSet.UnmarshalBinary].
func (f *DWFlag) UnmarshalBinary(data []byte) error {
	return f.unmarshalBinary(data, kindDWFlag, f.newStore())
}

// MarshalJSON returns an object with the value and the state, such as
// {"value":true,"state":"AQsA..."}. UnmarshalJSON needs only the state.
func (f DWFlag) MarshalJSON() ([]byte, error) { return marshalJSON(&f) }

// UnmarshalJSON replaces f by what MarshalJSON encoded, like UnmarshalBinary.
func (f *DWFlag) UnmarshalJSON(data []byte) error { return unmarshalJSON(f, data) }

// String returns the value as JSON, such as true.
func (f DWFlag) String() string { return valueText(&f) }

func (f *DWFlag) valueJSON() ([]byte, error) { return strconv.AppendBool(nil, f.Enabled()), nil }

func (*DWFlag) newEmpty() *DWFlag                 { return new(DWFlag) }
func (*DWFlag) newStore() dotStore                { return new(rwElements[struct{}]) }
func (*DWFlag) viewOf(parent *causalCRDT) *DWFlag { return &DWFlag{causalCRDT: *parent} }
