package hashtree

import (
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/cespare/xxhash/v2"
	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/internal/codec"
)

// releasedDigest is the definition of the digest in all releases.
func releasedDigest(key string, r Record) uint64 {
	var c codec.Codec
	value := xxhash.Sum64(r.Value)
	codec.Bytes(&c, &key)
	codec.Int(&c, &r.Time)
	codec.Int(&c, &r.Logical)
	codec.Int(&c, &r.Nonce)
	codec.Bytes(&c, &r.Node)
	codec.StrictBool(&c, &r.Deleted)
	codec.Fixed(&c, &value)
	if r.Expires != 0 {
		codec.Int(&c, &r.Expires)
	}
	return xxhash.Sum64(c.Data)
}

func TestDigestsAreThoseOfAllReleases(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	number := func() uint64 { return random.Uint64() >> random.IntN(80) } // of each length, and often 0
	text := func(letter string) string { return strings.Repeat(letter, int(number()%1025)) }
	for range 2000 {
		key := text("k")
		r := Record{
			Time: int64(number()), Logical: uint32(number()), Nonce: uint32(number()), Node: text("n"),
			Deleted: number()%2 == 1, Value: []byte(text("v")), Expires: int64(number()),
		}
		require.Equal(t, releasedDigest(key, r), NewEntry(key, r).Digest, "key %q, record %+v", key, r)
	}
}
