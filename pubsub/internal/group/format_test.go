package group

import (
	"math"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/internal/codec"
)

// sampleRecord has an item in each phase, and another value in each field.
func sampleRecord() record {
	return record{
		flags:    isSnapshot,
		counters: counters{id: 10, next: 11, first: 12, sequence: 13, dropped: 14, lastLetter: 15},
		items: []*item{
			{phase: blocked, sequence: 16, Message: Message{Offset: 17, Key: 18, Time: 19, Letter: 20, Deliveries: 21}},
			{phase: ready},
			{phase: leased, duration: 22, lease: lease{consumer: 23, request: 24, lastDelivery: true}},
			{phase: leased, lease: lease{remote: true}},
			{phase: retrying, duration: 25, due: 26},
			{phase: exhausted, Message: Message{Reason: "reason"}},
			{phase: removed, Message: Message{Offset: 27}},
		},
		addedLetters: []uint64{28, 29}, removedLetters: []uint64{30},
	}
}

func TestRecordsKeepTheirBytes(t *testing.T) {
	second := sampleRecord()
	second.flags = isVersion2
	second.items = append(second.items,
		&item{phase: postponed, duration: 31, due: 32, Message: Message{Losses: 33, Waits: 34}},
		&item{phase: leased, lease: lease{revoked: true}},
	)
	second.steps = []step{
		{kind: pushBacklog, key: 35, offsets: []uint64{36, 40, 37}},
		{kind: popBacklog, key: 41},
		{kind: pushDelayed, key: 42, offset: 43, due: 44},
		{kind: popDelayed},
		{kind: deleteBefore, offset: 45},
	}
	third := sampleRecord()
	third.flags, third.separator = isVersion2|hasTenants, "::"
	third.items[0].tenant, third.items[2].tenant = 47, math.MaxUint32
	third.steps = []step{{kind: pushBacklog, key: lineKey(49), offsets: []uint64{50, 51}}, {kind: popBacklog, key: lineKey(53)}}
	for release, want := range map[string]record{"release2": sampleRecord(), "release3": second, "release19": third} {
		var encoder codec.Codec
		want.fields(&encoder)
		stored, err := os.ReadFile(filepath.Join("testdata", release, "record.bin"))
		require.NoError(t, err)
		require.Equal(t, stored, encoder.Data, release)
		var got record
		got.fields(codec.Decoder(stored))
		require.Equal(t, want, got, release)
	}
}
