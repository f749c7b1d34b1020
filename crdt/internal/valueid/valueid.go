// Package valueid defines the ID that package replicate adds to a replica name for each of its
// values, as in web-1#5d3d1bb5a~Qm9v_Ax. Package crdt needs to find the name without it.
package valueid

import (
	"encoding/base64"
	"encoding/binary"
	"strings"
)

const (
	separator = '~'
	digits    = 7 // of 6 bits each
)

// A Hash identifies a value by its name and generation.
type Hash uint64

// Add returns a name from crdt.Incarnation with an ID that has the upper 42 bits of hash.
func Add(replica string, hash Hash) string {
	id := base64.RawURLEncoding.EncodeToString(binary.BigEndian.AppendUint64(nil, uint64(hash)))
	return replica + string(separator) + id[:digits]
}

// Cut splits a result of Add. It returns any other name whole, such as a result of crdt.Incarnation.
func Cut(name string) (replica, id string, found bool) {
	at := len(name) - digits - 1
	if at < 0 || name[at] != separator {
		return name, "", false
	}
	replica, id = name[:at], name[at+1:]
	if !strings.Contains(replica, "#") || strings.Contains(id, "#") {
		return name, "", false
	}
	return replica, id, true
}
