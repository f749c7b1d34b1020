package quorum

import (
	"fmt"

	"github.com/cespare/xxhash/v2"

	"github.com/parley-go/parley/internal/codec"
)

// A message encodes or decodes some fields.
type message = func(c *codec.Codec)

// nothing is an empty message.
func nothing(*codec.Codec) {}

// format1 is the first byte of a stored Version, Record or Session.
func format1(c *codec.Codec) { c.Format(1, 1) }

func encode(parts ...message) []byte { return appendEncoded(make([]byte, 0, 128), parts...) }

func appendEncoded(b []byte, parts ...message) []byte {
	c := codec.Codec{Data: b}
	for _, part := range parts {
		part(&c)
	}
	return c.Data
}

// decode decodes all of data. The parts do not refer to data afterwards.
func decode(data []byte, parts ...message) error { return finish(codec.Decoder(data), parts...) }

// finish decodes the rest of the input.
func finish(c *codec.Codec, parts ...message) error {
	for _, part := range parts {
		part(c)
	}
	switch {
	case c.IsNewer():
		return fmt.Errorf("quorum: %w: format %d", ErrNewerFormat, c.Version)
	case !c.Done():
		return fmt.Errorf("%w: the data has the wrong length, or a field is out of bounds", ErrCorrupt)
	}
	return nil
}

func codeKey(c *codec.Codec, key *string) {
	codec.String(c, key, MaxKey)
	c.Require(*key != "")
}

func (v *Version) code(c *codec.Codec) {
	codec.Bounded(c, &v.Time, maxTime)
	codec.Int(c, &v.Logical)
	nonce := v.normalized().Nonce
	if codec.Int(c, &nonce); c.Decoding {
		v.Nonce = nonce
	}
	codec.String(c, &v.Node, maxName)
}

func (r *Record) code(c *codec.Codec) {
	r.Version.code(c)
	codec.StrictBool(c, &r.Deleted)
	codec.CopiedBytes(c, &r.Value, maxRecord)
}

// digestOf returns the hash by which nodes compare their records of a key.
func digestOf(key string, r Record) uint64 {
	c := codec.Codec{Data: make([]byte, 0, 64+len(key))}
	value := xxhash.Sum64(r.Value)
	codeKey(&c, &key)
	r.Version.code(&c)
	codec.StrictBool(&c, &r.Deleted)
	codec.Fixed(&c, &value)
	return xxhash.Sum64(c.Data)
}
