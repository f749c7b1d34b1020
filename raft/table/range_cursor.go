package table

// A cursor has a key of the tree without its root, after a hash of the whole key. That guards against
// mistakes, such as a row's key or the cursor of another index, but not against a forger.

import (
	"encoding/base64"
	"encoding/binary"
	"fmt"

	"github.com/cespare/xxhash/v2"
)

const cursorHash = 4 // bytes

// root returns the prefix of all keys of the tree that a range of this index can have.
func (r Range[V]) root() string {
	if r.index == nil {
		return r.table.prefix
	}
	return r.index.entries
}

func (r Range[V]) cursor(key string) string {
	var room, text [128]byte
	b := binary.BigEndian.AppendUint32(room[:0], uint32(xxhash.Sum64String(key)))
	b = append(b, key[len(r.root()):]...)
	return string(base64.RawURLEncoding.AppendEncode(text[:0], b))
}

func (r Range[V]) parseCursor(cursor string) (key string, _ error) {
	b, err := base64.RawURLEncoding.DecodeString(cursor)
	if err == nil && len(b) >= cursorHash {
		key = r.root() + string(b[cursorHash:])
		if r.cursor(key) == cursor {
			return key, nil
		}
	}
	return "", fmt.Errorf("%w: pass the Cursor of a row from a Scan of the %s", ErrCursor, r.name())
}
