package table

// A record is a row as a leaf and a snapshot have it, so it belongs to the format. After its own length, it has the
// key and the value, each after its length, the expiry, and the index and the id of the revision.

import (
	"encoding/binary"
	"math/bits"
	"strings"

	"github.com/parley-go/parley/internal/codec"
)

const idBytes = 8

// recordLength returns the number of bytes that writeRecord writes.
func (r *row) recordLength() int { return fieldLength(r.contentLength()) }

// contentLength is the length with which the record begins.
func (r *row) contentLength() int {
	texts := fieldLength(len(r.key)) + fieldLength(len(r.value))
	return texts + numberLength(r.due.encode()) + numberLength(r.revision.index) + idBytes
}

func fieldLength(content int) int { return numberLength(uint64(content)) + content }

func numberLength(n uint64) int { return (bits.Len64(n|1) + 6) / 7 }

func (r *row) writeRecord(out *strings.Builder) {
	var room [2*binary.MaxVarintLen64 + idBytes]byte
	out.Write(binary.AppendUvarint(room[:0], uint64(r.contentLength())))
	out.Write(binary.AppendUvarint(room[:0], uint64(len(r.key))))
	out.WriteString(r.key)
	out.Write(binary.AppendUvarint(room[:0], uint64(len(r.value))))
	out.WriteString(r.value)
	end := binary.AppendUvarint(room[:0], r.due.encode())
	end = binary.AppendUvarint(end, r.revision.index)
	out.Write(binary.LittleEndian.AppendUint64(end, r.revision.id))
}

// checkRecord decodes a record without its length. If c is done after that, cutRow can read the record.
func checkRecord(c *codec.Codec) (key []byte, size int64) {
	var value []byte
	var due uint64
	var at revision
	codec.Bytes(c, &key)
	codec.Bytes(c, &value)
	codec.Int(c, &due)
	at.code(c)
	return key, rowOverhead + int64(len(key)+len(value))
}

// cutRow reads the first record of data. It copies nothing and checks nothing, so that record must be from
// writeRecord, or have passed checkRecord.
func cutRow(data string) (r row, rest string) {
	content, rest := cutField(data)
	r.key, content = cutField(content)
	r.value, content = cutField(content)
	due, content := cutNumber(content)
	r.due = decodeExpiry(due)
	r.revision.index, content = cutNumber(content)
	r.revision.id = binary.LittleEndian.Uint64([]byte(content))
	return r, rest
}

// cutKey is cutRow for the key alone.
func cutKey(data string) (key, rest string) {
	content, rest := cutField(data)
	key, _ = cutField(content)
	return key, rest
}

func cutField(data string) (field, rest string) {
	n, data := cutNumber(data)
	return data[:n], data[n:]
}

func cutNumber(data string) (n uint64, rest string) {
	for i := uint(0); ; i++ {
		n |= uint64(data[i]&0x7f) << (7 * i)
		if data[i] < 0x80 {
			return n, data[i+1:]
		}
	}
}
