package jetstream

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/internal/codec"
	"github.com/parley-go/parley/pubsub"
	"github.com/parley-go/parley/pubsub/internal/group"
)

type encodable interface{ fields(*codec.Codec) }

// samples returns a value of each format with a different number in each field, and an empty one.
func samples() (full, empty []encodable) {
	letter := pubsub.DeadLetter{Reason: "reason", Message: pubsub.Message{
		Offset: 5, Time: time.Unix(0, 6).UTC(), Delivery: 7, Key: "key", Value: []byte("value"), Headers: map[string]string{"": "x", "a": "b"},
	}}
	full = []encodable{
		&link{owner: 2, previous: 3, snapshot: 4, flags: 5, data: []byte("data")},
		&change{record: []byte("record"), reached: mark{offset: 2, time: 3}, leaseEnds: []leaseEnd{{consumer: 4, time: 5}}},
		&frame{index: 2, count: 3, data: []byte("data")},
		&request{op: opLease, from: 3, end: 4, room: 5, window: 6, wait: 7, lease: group.Request{
			Consumer: 8, Number: 9, Leave: true, Keep: 10, Lease: 11, MaxDeliveries: 12, Process: "p",
			Reports: []group.Report{{LeaseID: group.LeaseID{Offset: 13, Request: 14}, Outcome: group.Retry, Delay: 15, Reason: "reason"}},
		}},
		&response{
			err: ownerError{pubsub.ErrFull, "text"}, lost: []group.LeaseID{{Offset: 2, Request: 3}},
			entries: []entry{{DeadLetter: letter, letter: 8, waits: 9}}, next: 10, count: 11,
			status: pubsub.Status{
				Waiting: 12, Leased: 13, Retrying: 14, DeadLetters: 15, Dropped: 16, Oldest: 17, OldestTime: time.Unix(0, 18).UTC(),
				Consumers: 19, BlockedKeys: 20, WindowFull: true, LastError: "error", Delayed: 21, HotKey: "hot", HotKeyWaiting: 22,
			},
		},
	}
	return full, []encodable{&link{}, &change{}, &frame{}, &request{}, &response{}}
}

func TestBinaryFormats(t *testing.T) {
	var text strings.Builder
	full, empty := samples()
	for i, value := range full {
		fmt.Fprintf(&text, "%T %x\n", value, encode(value.fields))
		require.NoError(t, decode(encode(value.fields), empty[i].fields))
		require.Equal(t, value, empty[i])
	}
	fmt.Fprintf(&text, "stored %x\n", encodeStored(full[0].fields))
	fmt.Fprintln(&text, "ops", opPing, opLease, opStatus, opListLetters, opRedeliver, opDiscard, opMove)
	fmt.Fprintln(&text, "flags", firstPart, lastPart, snapshotPart)
	fmt.Fprintf(&text, "errors %q\n", errorKinds[1:])
	fmt.Fprintln(&text, "keys", keyHash(""), keyHash("ada"))
	g := storedGroup{broker: &Broker{config: Config{Prefix: "a.B"}}, id: "ID"}
	// Only consumers in format 1 use the events "left" and "old".
	fmt.Fprintln(&text, "names", g.broker.groupStream("c", "d"), g.ownerSubject(100), g.wakeSubject(eventDeleted), "left", "old", probePartitioned, metaUpgraded)
	want, err := os.ReadFile("testdata/release3/binary.txt")
	require.NoError(t, err)
	require.Equal(t, string(want), text.String())
}

func TestNewerVersionsAreRefused(t *testing.T) {
	require.ErrorIs(t, decode([]byte{binaryVersion + 1}, new(request).fields), pubsub.ErrNewerFormat)
	require.ErrorIs(t, (&request{op: opMove + 1}).check(), pubsub.ErrNewerFormat)
	require.ErrorIs(t, decodeStored("s", 1, []byte("a stray message"), new(link).fields), pubsub.ErrCorrupt)
}

func TestOnlyRequestsWithFairHaveVersion2(t *testing.T) {
	q := request{op: opLease, room: 1}
	usual := encode(q.fields)
	require.Equal(t, usual, q.encode())
	var decoded request
	require.NoError(t, decoded.decode(usual))
	require.False(t, decoded.lease.Fair)
	q.lease.Fair = true
	require.Equal(t, append([]byte{2}, usual[1:]...), q.encode())
	require.NoError(t, decoded.decode(q.encode()))
	require.True(t, decoded.lease.Fair)
	require.ErrorIs(t, decoded.decode([]byte{3}), pubsub.ErrNewerFormat)
	require.ErrorIs(t, decoded.decode(nil), pubsub.ErrCorrupt)
}

func TestOldServersAreRefused(t *testing.T) {
	require.ErrorIs(t, checkServerVersion("2.9.10"), errors.ErrUnsupported)
	for _, version := range []string{"2.10.0", "2.15.3-beta", "3.0.0", ""} {
		require.NoError(t, checkServerVersion(version))
	}
}

// What decodes once is the same after it is encoded, split and joined.
func FuzzBinaryFormats(f *testing.F) {
	full, _ := samples()
	for _, value := range full {
		f.Add(encode(value.fields), uint8(3))
	}
	f.Fuzz(func(t *testing.T, data []byte, size uint8) {
		_, first := samples()
		_, second := samples()
		for i := range first {
			if decode(data, first[i].fields) != nil {
				continue
			}
			var joined assembly
			frames := splitFrames("", encodeStored(first[i].fields), int(size)+1)
			for n, m := range frames {
				complete, err := joined.add(m.Data)
				require.NoError(t, err)
				require.Equal(t, n == len(frames)-1, complete)
			}
			require.NoError(t, decodeStored("", 0, joined.data, second[i].fields))
			require.Equal(t, first[i], second[i])
		}
	})
}
