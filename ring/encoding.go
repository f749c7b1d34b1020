package ring

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"unicode/utf8"

	"github.com/parley-go/parley/internal/nojson"
)

// The binary encoding of assignments begins with one byte for its format. The number
// of keys follows, and then each key with its node, sorted by key. Numbers are
// uvarints. Strings are length-prefixed.
const assignmentsFormat = 1

// appendAssignments appends the encoding of nodes by key to b.
func appendAssignments(b []byte, nodes map[string]string) []byte {
	b = append(b, assignmentsFormat)
	b = binary.AppendUvarint(b, uint64(len(nodes)))
	for _, key := range slices.Sorted(maps.Keys(nodes)) {
		for _, s := range []string{key, nodes[key]} {
			b = binary.AppendUvarint(b, uint64(len(s)))
			b = append(b, s...)
		}
	}
	return b
}

// decodeAssignments accepts only what appendAssignments writes.
func decodeAssignments(data []byte) (map[string]string, error) {
	if len(data) > 0 && data[0] > assignmentsFormat {
		return nil, fmt.Errorf("ring: %w: format %d", ErrNewerFormat, data[0])
	}
	rest := data[min(1, len(data)):]
	_, size := binary.Uvarint(rest) // the number of keys is checked below
	rest = rest[max(size, 0):]
	nextString := func() string {
		length, size := binary.Uvarint(rest)
		if size <= 0 || length > uint64(len(rest)-size) {
			rest = nil
			return ""
		}
		s := string(rest[size:][:length])
		rest = rest[size+int(length):]
		return s
	}
	nodes := make(map[string]string)
	for len(rest) > 0 {
		key := nextString()
		nodes[key] = nextString()
	}
	if string(appendAssignments(nil, nodes)) != string(data) {
		return nil, fmt.Errorf("%w of %d bytes", ErrCorrupt, len(data))
	}
	return nodes, nil
}

// marshalAssignments returns a JSON object with the nodes by key.
func marshalAssignments(nodes map[string]string) ([]byte, error) {
	for _, key := range slices.Sorted(maps.Keys(nodes)) {
		if !utf8.ValidString(key) || !utf8.ValidString(nodes[key]) {
			return nil, fmt.Errorf("ring: cannot encode key %q on node %q in JSON: invalid UTF-8", key, nodes[key])
		}
	}
	return json.Marshal(nodes) // sorts the keys
}

// unmarshalAssignments returns what marshalAssignments encoded, or nil for null. If allowNull is
// set, null as a node counts as "".
func unmarshalAssignments(data []byte, allowNull bool) (nodes map[string]string, err error) {
	if !utf8.Valid(data) {
		return nil, fmt.Errorf("%w: the JSON is not UTF-8", ErrCorrupt)
	}
	if err := json.Unmarshal(data, &nodes); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrCorrupt, err)
	}
	// The map shows neither repeated keys nor null. The tokens are "{", the keys and nodes, and "}".
	tokens, seen := json.NewDecoder(bytes.NewReader(data)), map[json.Token]bool{}
	for _, _ = tokens.Token(); tokens.More(); {
		key, _ := tokens.Token()
		if node, _ := tokens.Token(); node == nil && !allowNull {
			return nil, fmt.Errorf("%w: the node of key %q is null", ErrCorrupt, key)
		}
		if seen[key] {
			return nil, fmt.Errorf("%w: %w: key %q", ErrCorrupt, ErrDuplicate, key)
		}
		seen[key] = true
	}
	return nodes, nil
}

// noJSON is embedded in the types that cannot be saved.
type noJSON = nojson.Refuse
