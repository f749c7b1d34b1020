// Package decode decodes the binary formats of the raft packages.
package decode

import (
	"encoding/binary"
	"errors"
	"fmt"
)

// ErrMalformed means that the input is invalid.
var ErrMalformed = errors.New("raft: malformed message")

// ErrVersion means that the input has an unknown version of its format.
var ErrVersion = errors.New("raft: unknown format")

// CheckVersion returns an error that matches ErrVersion if a version is not the known one.
func CheckVersion(what string, version, known uint32) error {
	if version == known {
		return nil
	}
	return fmt.Errorf("%w: %s has version %d, this program knows version %d", ErrVersion, what, version, known)
}

// CutVersion returns the data after its first byte, which must be the known version.
func CutVersion(what string, data []byte, known byte) (rest []byte, err error) {
	r := Reader{Rest: data}
	err = r.Version(what, known)
	return r.Rest, err
}

// A Reader decodes values from the beginning of Rest. After an error, Rest is empty, and
// all methods return zero values.
type Reader struct {
	Rest []byte
	Err  error
}

// Fail sets the error.
func (r *Reader) Fail() {
	if r.Err == nil {
		r.Err = ErrMalformed
	}
	r.Rest = nil
}

// Byte decodes one byte.
func (r *Reader) Byte() byte {
	if len(r.Rest) == 0 {
		r.Fail()
		return 0
	}
	b := r.Rest[0]
	r.Rest = r.Rest[1:]
	return b
}

// Version decodes one byte, and returns an error if it is not the known version.
func (r *Reader) Version(what string, known byte) error {
	version := r.Byte()
	if r.Err != nil {
		return r.Err
	}
	return CheckVersion(what, uint32(version), uint32(known))
}

// Uvarint decodes a number in the format of binary.AppendUvarint.
func (r *Reader) Uvarint() uint64 {
	if len(r.Rest) > 0 && r.Rest[0] < 0x80 {
		return uint64(r.Byte())
	}
	v, n := binary.Uvarint(r.Rest)
	if n <= 0 {
		r.Fail()
		return 0
	}
	r.Rest = r.Rest[n:]
	return v
}

// Uint64 decodes a little-endian number of 8 bytes.
func (r *Reader) Uint64() uint64 {
	b := r.Take(8)
	if b == nil {
		return 0
	}
	return binary.LittleEndian.Uint64(b)
}

// Take returns the next n bytes, or nil if n is 0. The result refers to the input.
func (r *Reader) Take(n uint64) []byte {
	if n > uint64(len(r.Rest)) {
		r.Fail()
		return nil
	}
	if n == 0 {
		return nil
	}
	b := r.Rest[:n:n]
	r.Rest = r.Rest[n:]
	return b
}

// Bytes returns the bytes after their length, which may be at most limit.
func (r *Reader) Bytes(limit int) []byte {
	n := r.Uvarint()
	if n > uint64(limit) {
		r.Fail()
		return nil
	}
	return r.Take(n)
}
