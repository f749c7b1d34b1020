package quorum

import (
	"flag"
	"fmt"
	"math"
	"os"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/ring"
)

var update = flag.Bool("update", false, "rewrite testdata/formats.golden")

// samples returns a message of every type, with all fields set that are encoded.
func samples() []message {
	epoch := Epoch{7, []ring.Node{{Name: "a", Zone: "z", Weight: 2}}}
	m := membership{settings{3, 2, true}, 9, 128, copying, [sides]Epoch{{}, epoch}, []string{"b"}}
	record := Record{Version{300, 2, "ab", 1, 0}, true, []byte("v")}
	saved, recovered := marks{writeFloor: 4, settled: 2, purged: 1}, [sides]bool{true, false}
	return []message{
		&header{putRecord, m.id()},
		&keyRequest{kind: getRecord, key: "k"},
		&keyRequest{kind: putRecord, key: "k", record: record, ignoreSkew: true, settled: 5},
		&keyRequest{kind: writeSibling, key: "k", sibling: siblingWrite{[]byte("s"), []byte("v"), true}},
		&ack{[]uint64{1, 2}, recovered, saved, record},
		&SkewError{record.Version, time.Hour, time.Second},
		&report{identity{1, 2, recovered}, marks{4, 3, 2, 1}, 5, []uint64{6}, 7, vote{2, proposal{1, epoch}}},
		&repairRequest{1, []prefix{{}, {math.MaxUint64, maxDepth}}, []string{"k"}},
		&repairReply{[]summary{{sums: make([]uint64, fanOut)}, {entries: []indexEntry{{key: "k", digest: digestOf("k", record)}}}}, []Record{record}},
		&sessionEntries{{1, hashVersion(record.Version)}},
		&state{
			self: "a", view: &view{membership: m}, incarnation: 5, recovered: recovered, marks: saved,
			vote: vote{2, proposal{1, epoch}}, peers: []peer{{name: "b", incarnation: 3}},
		},
	}
}

// emptyLike returns an empty message of the same type.
func emptyLike(m message) message {
	if q, ok := m.(*keyRequest); ok {
		return &keyRequest{kind: q.kind}
	}
	return reflect.New(reflect.TypeOf(m).Elem()).Interface().(message)
}

func TestTheFormatsAreFrozen(t *testing.T) {
	var text []byte
	for _, m := range samples() {
		data, decoded := encode(m), emptyLike(m)
		text = fmt.Appendf(text, "%T %x\n", m, data)
		require.NoError(t, decode(data, decoded))
		require.Equal(t, m, decoded)
		require.ErrorIs(t, decode(append(data, 0), emptyLike(m)), ErrCorrupt)
		for n := range data {
			require.ErrorIs(t, decode(data[:n], emptyLike(m)), ErrCorrupt)
		}
	}
	if *update {
		require.NoError(t, os.WriteFile("testdata/formats.golden", text, 0o644))
	}
	golden, err := os.ReadFile("testdata/formats.golden")
	require.NoError(t, err)
	require.Equal(t, string(golden), string(text))
}

func TestNewerFormatsAreNotCorrupt(t *testing.T) {
	for _, err := range []error{
		new(Version).UnmarshalBinary([]byte{9}), new(Record).UnmarshalBinary([]byte{9}),
		new(Session).UnmarshalText([]byte("CQ")), decode([]byte{9}, &state{}),
	} {
		require.ErrorIs(t, err, ErrNewerFormat)
		require.NotErrorIs(t, err, ErrCorrupt)
	}
}

func TestMessagesOfAStoreAreNotTooLong(t *testing.T) {
	record := Record{Version{maxTime, math.MaxUint32, strings.Repeat("n", maxName), math.MaxUint32, 0}, false, make([]byte, MaxValue)}
	require.Less(t, len(encode(&header{}, &keyRequest{kind: putRecord, key: strings.Repeat("k", MaxKey), record: record})), 64<<10)
	require.Less(t, len(encode(&ack{incarnations: make([]uint64, maxOwners), record: record})), 64<<10)
}

// FuzzDecode checks that no input makes a decoder panic, and that whatever can be
// decoded encodes to the same value.
func FuzzDecode(f *testing.F) {
	all := samples()
	for _, m := range all {
		f.Add(encode(m))
		f.Add(encode(all[0], m))
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		_, _, _ = decodeRequest(data)
		_, _ = decodeReply(data, &ack{})
		_ = new(Session).UnmarshalText(data)
		for _, sample := range all {
			if m, again := emptyLike(sample), emptyLike(sample); decode(data, m) == nil {
				require.NoError(t, decode(encode(m), again))
				require.Equal(t, m, again)
			}
		}
	})
}
