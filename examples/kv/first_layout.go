package main

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
)

// This file reads the log entries and snapshots that release 1 has written. Nothing is
// converted on disk. Numbers are big-endian, and [x] is x after its length in 4 bytes:
//
//	entry     1, time (8 bytes), [update]...
//	update    1, operation, condition, options, delta (8 bytes), [key], [expected value], item
//	item      1, time of expiry (8 bytes), 8 unused bytes, value
//	snapshot  1, time of the log (8 bytes), then [key] and [item] for each key, then an empty [key]
const (
	firstLayoutVersion  = 1
	firstLayoutMaxValue = 61_423
	firstLayoutMaxPart  = 1 << 20 // more than a whole command

	// firstLayoutIndex is the item.Index of all that release 1 has written. Its snapshots have no
	// indexes, and all nodes must have the same ones, wherever their snapshots end. Entry 1 of a
	// log is never a command.
	firstLayoutIndex = 1
)

var errNotFirstLayout = errors.New("it begins like data of v0.1.0, but has another format")

// isFirstLayoutEntry tells the two formats with version 1 apart. The second byte is the highest
// byte of a time in release 1, which is 0. Now it begins a uvarint above 0.
func isFirstLayoutEntry(data []byte) bool {
	return bytes.HasPrefix(data, []byte{firstLayoutVersion, 0})
}

func readFirstLayoutEntry(data []byte, visit func(update)) (time int64, err error) {
	rest := bytes.NewReader(data)
	r := firstLayoutReader{source: rest}
	r.readByte(firstLayoutVersion, firstLayoutVersion)
	time = r.readInt64()
	for rest.Len() > 0 && r.err == nil {
		u, err := decodeFirstLayoutUpdate(r.readSized())
		if err != nil {
			return 0, err
		}
		visit(u)
	}
	return time, r.err
}

func decodeFirstLayoutUpdate(data []byte) (update, error) {
	r := firstLayoutReader{source: bytes.NewReader(data)}
	r.readByte(firstLayoutVersion, firstLayoutVersion)
	u := update{
		Operation:   [...]operation{1: opSet, 2: opDelete, 3: opIncrement, 4: opAppend, 5: opExpire}[r.readByte(1, 5)],
		Condition:   [...]condition{always, ifAbsent, ifPresent, ifEqual}[r.readByte(0, 3)],
		KeepTTL:     r.readByte(0, 3)&1 != 0, // the other bit asks for a result, for which no client waits any more
		Delta:       r.readInt64(),
		Key:         r.readSized(),
		Expected:    r.readSized(),
		firstLayout: true,
	}
	it := r.readItem()
	u.Value, u.Expires = it.Value, it.Expires
	return u, r.err
}

// readFirstLayoutSnapshot fills an empty stateMachine.
func (m *stateMachine) readFirstLayoutSnapshot(source io.Reader) error {
	r := firstLayoutReader{source: source}
	r.readByte(firstLayoutVersion, firstLayoutVersion)
	m.logTime = r.readInt64()
	for key := r.readSized(); len(key) > 0; key = r.readSized() {
		part := firstLayoutReader{source: bytes.NewReader(r.readSized())}
		it := part.readItem()
		if err := cmp.Or(r.err, part.err); err != nil {
			return fmt.Errorf("key %q: %w", shorten(key), err)
		}
		m.setItem(key, &it)
	}
	return cmp.Or(r.err, checkSnapshotEnd(source))
}

// A firstLayoutReader keeps its first error, and reads nothing after it.
type firstLayoutReader struct {
	source io.Reader
	err    error
}

func (r *firstLayoutReader) read(n uint32) []byte {
	b := make([]byte, n)
	if r.err == nil {
		_, r.err = io.ReadFull(r.source, b)
	}
	return b
}

// readByte returns a value from low to high, also after an error.
func (r *firstLayoutReader) readByte(low, high byte) byte {
	b := r.read(1)[0]
	if b < low || b > high {
		r.err = cmp.Or(r.err, errNotFirstLayout)
		return low
	}
	return b
}

func (r *firstLayoutReader) readInt64() int64 { return int64(binary.BigEndian.Uint64(r.read(8))) }

func (r *firstLayoutReader) readSized() []byte {
	n := binary.BigEndian.Uint32(r.read(4))
	if n > firstLayoutMaxPart {
		r.err = cmp.Or(r.err, errNotFirstLayout)
		return nil
	}
	return r.read(n)
}

// readItem reads up to the end of the source.
func (r *firstLayoutReader) readItem() item {
	r.readByte(firstLayoutVersion, firstLayoutVersion)
	it := item{Expires: r.readInt64(), Index: firstLayoutIndex}
	r.read(8)
	if r.err == nil {
		it.Value, r.err = io.ReadAll(r.source)
		it.Value = bytes.Clone(it.Value) // without the spare capacity
	}
	return it
}
