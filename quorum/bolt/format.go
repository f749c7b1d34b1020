package bolt

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"

	"github.com/cespare/xxhash/v2"
	"go.etcd.io/bbolt"

	"github.com/parley-go/parley/quorum"
)

// The file has two buckets. Every value in them is an encoding that begins with its format,
// followed by the CRC-32 of the key and that encoding.
const (
	recordsBucket = "records"
	stateBucket   = "state"
	stateKey      = "state"
	summaryKey    = "summary" // in stateBucket
)

// fileFormat is the version of the file. Version 1 has no summary. Release 2 writes version 1,
// and can use files of version 2, because it ignores the summary.
const fileFormat = 2

// A summary describes all other values of a file, and is saved with every commit. It shows
// what the checksum of a record cannot show: that a record is missing or outdated. Its
// encoding is fileFormat, followed by the fields in little-endian order.
type summary struct {
	Commit     uint64 // the ID of the transaction that saved it
	Keys       uint64 // XOR of a hash of each key
	Values     uint64 // XOR of a hash of each key with the checksum of its value
	Incomplete bool   // records were lost, and the node has not saved a state since it learned that
}

// toggle adds a value to the summary, or removes it if it was added. It ignores nil.
func (s *summary) toggle(bucket string, key, value []byte) {
	if value == nil {
		return
	}
	b := append(append(make([]byte, 0, 128), bucket...), key...)
	s.Keys ^= xxhash.Sum64(b)
	s.Values ^= xxhash.Sum64(append(b, value[max(0, len(value)-crc32.Size):]...))
}

func (s *summary) save(tx *bbolt.Tx) error {
	s.Commit = uint64(tx.ID())
	data, err := binary.Append([]byte{fileFormat}, binary.LittleEndian, s)
	if err != nil {
		return err
	}
	return tx.Bucket([]byte(stateBucket)).Put([]byte(summaryKey), appendChecksum(summaryKey, data))
}

func decodeSummary(value []byte) (s summary, err error) {
	data, err := verify(summaryKey, value)
	switch {
	case err != nil:
		return s, err
	case len(data) > 0 && data[0] > fileFormat:
		return s, fmt.Errorf("%w: the file has version %d, this program knows version %d", quorum.ErrNewerFormat, data[0], fileFormat)
	case len(data) != 1+binary.Size(s):
		return s, fmt.Errorf("%w: the summary has %d bytes", quorum.ErrCorrupt, len(data))
	}
	_, err = binary.Decode(data[1:], binary.LittleEndian, &s)
	return s, err
}

func createBuckets(tx *bbolt.Tx) error {
	for _, name := range []string{recordsBucket, stateBucket} {
		if _, err := tx.CreateBucketIfNotExists([]byte(name)); err != nil {
			return err
		}
	}
	return nil
}

func checksum(key, data []byte) uint32 {
	return crc32.Update(crc32.ChecksumIEEE(key), crc32.IEEETable, data)
}

func appendChecksum(key string, data []byte) []byte {
	return binary.LittleEndian.AppendUint32(data, checksum([]byte(key), data))
}

// hasChecksum reports whether a value ends with the right checksum.
func hasChecksum(key, value []byte) bool {
	n := len(value) - crc32.Size
	return n >= 0 && binary.LittleEndian.Uint32(value[n:]) == checksum(key, value[:n])
}

// verify returns a value without its checksum.
func verify(key string, value []byte) ([]byte, error) {
	if !hasChecksum([]byte(key), value) {
		return nil, fmt.Errorf("%w: wrong checksum of key %q", quorum.ErrCorrupt, key)
	}
	return value[:len(value)-crc32.Size], nil
}

func decodeRecord(key string, value []byte) (r quorum.Record, err error) {
	data, err := verify(key, value)
	if err == nil {
		err = r.UnmarshalBinary(data)
	}
	return r, err
}
