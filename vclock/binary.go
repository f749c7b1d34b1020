package vclock

import (
	"encoding/binary"
	"fmt"
)

// A binary encoding begins with one byte for its format. Numbers are uvarints in
// their shortest form. Strings are length-prefixed. Entries are sorted by node. So equal
// clocks have equal encodings.
const (
	clockFormat = 1
	dotFormat   = 1
)

// AppendBinary appends the encoding of c to b. Equal clocks have equal encodings. The
// error is ErrTooLarge if c exceeds MaxEntries, MaxName or MaxCounter.
func (c Clock) AppendBinary(b []byte) ([]byte, error) {
	if err := c.checkSize(); err != nil {
		return b, err
	}
	return appendClock(append(b, clockFormat), c), nil
}

// MarshalBinary returns the encoding of c, like AppendBinary.
func (c Clock) MarshalBinary() ([]byte, error) { return c.AppendBinary(nil) }

// UnmarshalBinary replaces c by what AppendBinary encoded. The error is ErrCorrupt or
// ErrNewerFormat, and c is unchanged then. It allocates at most about 20 times the length of data.
func (c *Clock) UnmarshalBinary(data []byte) error {
	r := newReader(data, clockFormat)
	decoded := r.clock()
	if err := r.end(); err != nil {
		return err
	}
	*c = decoded
	return nil
}

// AppendBinary appends the encoding of d to b. The error is ErrTooLarge if d exceeds
// MaxName or MaxCounter.
func (d Dot) AppendBinary(b []byte) ([]byte, error) {
	if err := d.checkSize(); err != nil {
		return b, err
	}
	b = appendString(append(b, dotFormat), d.Node)
	return binary.AppendUvarint(b, d.Counter), nil
}

// MarshalBinary returns the encoding of d, like AppendBinary.
func (d Dot) MarshalBinary() ([]byte, error) { return d.AppendBinary(nil) }

// UnmarshalBinary replaces d by what AppendBinary encoded. The error is ErrCorrupt or
// ErrNewerFormat, and d is unchanged then.
func (d *Dot) UnmarshalBinary(data []byte) error {
	r := newReader(data, dotFormat)
	decoded := Dot{Node: r.name(), Counter: r.counter()}
	if err := r.end(); err != nil {
		return err
	}
	*d = decoded
	return nil
}

func (c Clock) checkSize() error {
	if n := c.Len(); n > MaxEntries {
		return fmt.Errorf("%w: clock has %d entries, the maximum is %d", ErrTooLarge, n, MaxEntries)
	}
	for node, counter := range c.All() {
		if err := (Dot{node, counter}).checkSize(); err != nil {
			return err
		}
	}
	return nil
}

func (d Dot) checkSize() error {
	if n := len(d.Node); n > MaxName {
		return fmt.Errorf("%w: node name has %d bytes, the maximum is %d", ErrTooLarge, n, MaxName)
	}
	if d.Counter > MaxCounter {
		return fmt.Errorf("%w: counter of %v, the maximum is %d", ErrTooLarge, d, uint64(MaxCounter))
	}
	return nil
}

func appendClock(b []byte, c Clock) []byte {
	b = binary.AppendUvarint(b, uint64(c.Len()))
	for node, counter := range c.All() {
		b = appendString(b, node)
		b = binary.AppendUvarint(b, counter)
	}
	return b
}

func appendString[S string | []byte](b []byte, s S) []byte {
	b = binary.AppendUvarint(b, uint64(len(s)))
	return append(b, s...)
}

// newClock returns a clock with decoded entries and reports whether they are valid.
func newClock(entries []entry) (Clock, bool) {
	for i, e := range entries {
		if e.counter == 0 || i > 0 && e.node <= entries[i-1].node {
			return Clock{}, false
		}
	}
	c := Clock{entries: entries}
	return c, c.checkSize() == nil
}

// A reader decodes values from the front of an encoding. After a failure it returns
// zero values, so callers check only once, with end. The strings that it returns share
// the memory of one copy of the encoding.
type reader struct {
	data          string
	offset        int
	failed        bool
	isNewerFormat bool // the format is newer than this code
}

func newReader(data []byte, format byte) *reader {
	r := &reader{data: string(data)}
	if first := r.take(1); first != string(format) {
		r.failed, r.isNewerFormat = true, first > string(format)
	}
	return r
}

// end returns an error if decoding failed or bytes are left over.
func (r *reader) end() error {
	if r.isNewerFormat {
		return fmt.Errorf("vclock: %w: format %d", ErrNewerFormat, r.data[0])
	}
	if r.failed || r.offset < len(r.data) {
		return fmt.Errorf("%w at byte %d of %d", ErrCorrupt, r.offset, len(r.data))
	}
	return nil
}

// take returns the next n bytes.
func (r *reader) take(n uint64) string {
	if r.failed || n > uint64(len(r.data)-r.offset) {
		r.failed = true
		return ""
	}
	taken := r.data[r.offset:][:n]
	r.offset += int(n)
	return taken
}

// uvarint decodes a number of at most limit and accepts only its shortest form.
func (r *reader) uvarint(limit uint64) (v uint64) {
	for shift := 0; shift < 63; shift += 7 { // limits are below 1<<63, which needs nine bytes
		b := r.take(1)
		if r.failed {
			return 0
		}
		v |= uint64(b[0]&0x7f) << shift
		if b[0] >= 0x80 {
			continue
		}
		if isShortest := b[0] > 0 || shift == 0; v > limit || !isShortest {
			break
		}
		return v
	}
	r.failed = true
	return 0
}

func (r *reader) name() string    { return r.take(r.uvarint(MaxName)) }
func (r *reader) counter() uint64 { return r.uvarint(MaxCounter) }

func (r *reader) clock() Clock {
	n := r.uvarint(MaxEntries)
	if n == 0 || n > uint64(len(r.data)-r.offset)/2 { // an entry has at least two bytes
		r.failed = r.failed || n > 0
		return Clock{}
	}
	entries := make([]entry, n)
	for i := range entries {
		entries[i] = entry{r.name(), r.counter()}
	}
	c, valid := newClock(entries)
	r.failed = r.failed || !valid
	return c
}
