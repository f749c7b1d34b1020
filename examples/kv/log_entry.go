package main

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	"github.com/fxamacker/cbor/v2"
)

// A logEntry is one entry of the Raft log. All its updates are applied in one step.
//
// Every node decodes every entry, so entries have an encoding that needs no reflection: a
// version, the time, and the fields of each update. Numbers are uvarints, and byte slices
// follow their length.
type logEntry struct {
	Time    int64 // of the log, as the proposer estimated it, in milliseconds; above 0
	Updates []update
}

const logEntryVersion = 1

func (e logEntry) encode() []byte {
	b := append(make([]byte, 0, 64*len(e.Updates)), logEntryVersion)
	b = binary.AppendUvarint(b, uint64(e.Time))
	for _, u := range e.Updates {
		for _, n := range [...]uint64{
			uint64(u.Operation), uint64(u.Condition), uint64(u.Expires), uint64(u.Delta), u.Index, oneIf(u.KeepTTL), oneIf(u.ReturnOld),
		} {
			b = binary.AppendUvarint(b, n)
		}
		for _, s := range [...][]byte{u.Key, u.Value, u.Expected} {
			b = append(binary.AppendUvarint(b, uint64(len(s))), s...)
		}
	}
	return b
}

func oneIf(b bool) uint64 {
	if b {
		return 1
	}
	return 0
}

var errEntryTooShort = errors.New("it ends too early")

// checkLogEntry lets the leader refuse an entry of a newer node, which would stop all others.
func checkLogEntry(data []byte) error {
	_, err := readLogEntry(data, func(update) {})
	return err
}

// decode replaces e. It uses the memory of e.Updates again, and keeps no reference to data.
func (e *logEntry) decode(data []byte) (err error) {
	clear(e.Updates)
	e.Updates = e.Updates[:0]
	e.Time, err = readLogEntry(data, func(u update) {
		u.Key, u.Value, u.Expected = bytes.Clone(u.Key), bytes.Clone(u.Value), bytes.Clone(u.Expected)
		e.Updates = append(e.Updates, u)
	})
	return err
}

// readLogEntry visits the updates of an entry, which refer to data, and returns its time.
func readLogEntry(data []byte, visit func(update)) (time int64, err error) {
	if isFirstLayoutEntry(data) {
		return readFirstLayoutEntry(data, visit)
	}
	number := func() uint64 {
		n, size := binary.Uvarint(data)
		if size <= 0 {
			err = errEntryTooShort
			return 0
		}
		data = data[size:]
		return n
	}
	known := func(what string, highest byte) byte {
		n := number()
		if n > uint64(highest) && err == nil {
			err = fmt.Errorf("it has %s %d, this program knows 0 to %d", what, n, highest)
		}
		return byte(n)
	}
	slice := func() (s []byte) {
		size := number()
		if size > uint64(len(data)) {
			err = errEntryTooShort
			return nil
		}
		s, data = data[:size], data[size:]
		return s
	}
	if version := number(); version != logEntryVersion {
		return 0, fmt.Errorf("it has version %d, this program knows version %d", version, logEntryVersion)
	}
	time = int64(number())
	for len(data) > 0 && err == nil {
		visit(update{
			Operation: operation(known("operation", byte(operationCount-1))),
			Condition: condition(known("condition", byte(conditionCount-1))),
			Expires:   int64(number()), Delta: int64(number()), Index: number(),
			KeepTTL: known("option", 1) == 1, ReturnOld: known("option", 1) == 1,
			Key: slice(), Value: slice(), Expected: slice(),
		})
	}
	return time, err
}

// encodeResults encodes the results of an entry with the given number of updates. Most
// often all updates are done and return nothing else, which is encoded as no bytes.
func encodeResults(results []result, updates int) ([]byte, error) {
	saysMore := func(r result) bool { return !r.Done || r.Old != nil || r.Number != 0 || r.Value != nil }
	if len(results) == updates && !slices.ContainsFunc(results, saysMore) {
		return nil, nil
	}
	return cbor.Marshal(results)
}

func decodeResults(data []byte, updates int) ([]result, error) {
	if len(data) == 0 {
		return slices.Repeat([]result{{Done: true}}, updates), nil
	}
	var results []result
	err := cbor.Unmarshal(data, &results)
	return results, err
}
