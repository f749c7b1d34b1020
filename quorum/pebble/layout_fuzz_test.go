package pebble

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/quorum"
	"github.com/parley-go/parley/quorum/internal/hashtree"
)

func FuzzDecodeEntry(f *testing.F) {
	f.Add([]byte("123456789key"), encodeEntry(hashtree.Entry{Digest: 1, Time: 2, Expires: 3, Deleted: true}))
	f.Add([]byte("short"), []byte{})
	f.Fuzz(func(t *testing.T, key, value []byte) {
		entry, err := decodeEntry(key, value)
		if err != nil {
			require.ErrorIs(t, err, quorum.ErrCorrupt)
			return
		}
		again, err := decodeEntry(key, encodeEntry(entry))
		require.NoError(t, err)
		require.Equal(t, entry, again)
	})
}

func FuzzDecodeTotals(f *testing.F) {
	f.Add(encodeTotals(hashtree.Totals{Keys: 3, Tombstones: 1, Newest: 2}))
	f.Fuzz(func(t *testing.T, value []byte) {
		totals, err := decodeTotals(value)
		if err != nil {
			return
		}
		again, err := decodeTotals(encodeTotals(totals))
		require.NoError(t, err)
		require.Equal(t, totals, again)
	})
}
