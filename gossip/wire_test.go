package gossip

import (
	"encoding/binary"
	"encoding/hex"
	"math"
	"runtime"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// samples has a message of each kind.
func samples() []*message {
	entries := []entry{
		{name: "a", incarnation: 7, started: 1_700_000_000_000, address: "10.0.0.1:7001", values: map[string]string{"zone": "eu-1", "version": "3"}},
		{name: "b", incarnation: 8, values: map[string]string{}},
		{name: "c", incarnation: 9, state: suspect},
		{name: "d", incarnation: maxIncarnation, state: left},
	}
	return []*message{
		{kind: ping, cluster: 1, digest: 2, agreedSize: 3, seq: 4},
		{kind: ping, cluster: math.MaxUint32, digest: math.MaxUint64, agreedSize: MaxMembers, seq: math.MaxUint64, entries: entries},
		{kind: ack, entries: entries},
		{kind: pingReq, seq: 4, about: "a"},
		{kind: pingReqReply, seq: 4, about: "a", reached: true},
		{kind: pingReqReply, seq: 4, about: strings.Repeat("x", 255)},
		{kind: pull},
		{kind: pull, after: "a", until: "c", known: []version{{"b", 1}, {"c", 2}}},
		{kind: delta, last: true},
		{kind: delta, entries: entries},
	}
}

func TestMessagesSurviveTheirEncoding(t *testing.T) {
	for _, m := range samples() {
		decoded, err := decode(m.append(nil))
		require.NoError(t, err)
		require.Equal(t, m, decoded)
	}
}

// The format must not change unless wireFormat does.
func TestFormat(t *testing.T) {
	m := message{kind: ack, cluster: 0x01020304, digest: 5, agreedSize: 300, seq: 6, entries: []entry{
		{name: "n1", incarnation: 7, started: 8, address: "h:1", values: map[string]string{"z": "eu", "a": ""}},
		{name: "n2", incarnation: 9, state: suspect},
	}}
	require.Equal(t, "010204030201"+"0500000000000000"+"ac02"+"06"+
		"026e31"+"0700000000000000"+"00"+"08"+"03683a31"+"02"+"016100"+"017a026575"+
		"026e32"+"0900000000000000"+"01", hex.EncodeToString(m.append(nil)))
}

func TestMalformedMessages(t *testing.T) {
	for _, m := range samples() {
		body := m.append(nil)
		for n := range len(body) {
			// Every prefix is either refused or a message with fewer entries.
			if short, err := decode(body[:n]); err != nil {
				require.ErrorIs(t, err, errMalformed)
			} else {
				require.Less(t, len(short.entries)+len(short.known), max(1, len(m.entries)+len(m.known)))
			}
		}
	}
	_, err := decode([]byte{2, 1})
	require.ErrorIs(t, err, errFormat, "a newer version")
	head := (&message{kind: ping}).append(nil)
	for what, tail := range map[string][]byte{
		"a name without letters":  {0, 1, 0, 0, 0, 0, 0, 0, 0, 1},
		"an incarnation too high": {1, 'a', 255, 255, 255, 255, 255, 255, 255, 255, 1},
		"an unknown state":        {1, 'a', 1, 0, 0, 0, 0, 0, 0, 0, 3},
		"a name of 2 GB":          binary.AppendUvarint(nil, 2<<30),
	} {
		_, err := decode(append(head, tail...))
		require.ErrorIs(t, err, errMalformed, what)
	}
}

// A few bytes that announce a lot of data make the receiver allocate next to nothing.
func TestLengthsAreCheckedBeforeAllocating(t *testing.T) {
	body := (&message{kind: ping}).append(nil)
	body = append(body, 1, 'a', 1, 0, 0, 0, 0, 0, 0, 0, 0, 1, 0)
	body = binary.AppendUvarint(body, math.MaxUint64) // number of values
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	_, err := decode(body)
	runtime.ReadMemStats(&after)
	require.ErrorIs(t, err, errMalformed)
	require.Less(t, after.TotalAlloc-before.TotalAlloc, uint64(64<<10))
}

func TestLongListsAreSplit(t *testing.T) {
	w := newWorld(t, 1, 3)
	w.startAndSettle()
	value := strings.Repeat("x", 4000)
	w.nodes[0].core.setValues(w.loop.Now(), map[string]string{"value": value})
	w.nodes[1].core.setValues(w.loop.Now(), map[string]string{"value": value})
	w.flush(0)
	w.flush(1)
	w.require(5e9, "equal views", w.viewsAreEqual)
	c := w.nodes[0].core
	flood := &message{kind: delta, cluster: c.cluster, last: true}
	for i := range 5000 {
		flood.entries = append(flood.entries, entry{name: strings.Repeat("m", 20) + string(rune(i+0x4000)), incarnation: 1, values: map[string]string{}})
	}
	c.step(w.loop.Now(), "n001", flood)
	c.out = nil
	c.lastPullAt = -c.interval

	// Another node with one of the members asks for the rest.
	other := newCore(settings{name: "other", cluster: c.cluster, interval: c.interval, forgetAfter: c.forgetAfter}, 0)
	c.pullFrom("other", &message{})
	c.handlePull("other", &message{kind: pull, known: []version{{"n001", 1 << 61}}})
	var parts, pulls, known int
	for _, out := range c.out {
		body := out.append(nil)
		require.Less(t, len(body), maxPartBytes+500)
		m, err := decode(body)
		require.NoError(t, err)
		if m.kind == pull {
			pulls++
			known += len(m.known)
			other.handlePull("n000", m) // has nothing in any range but itself
			continue
		}
		parts++
		other.step(0, "n000", m)
	}
	require.Greater(t, parts, 5)
	require.Less(t, parts, 50, "a part has many members")
	require.Greater(t, pulls, 5)
	require.Equal(t, 5003, known)
	require.Len(t, other.peers, 5002, "all but the one it has")
	require.True(t, other.ready)
	mentioned := 0
	for _, out := range other.out {
		for _, e := range out.entries {
			if e.name == "other" {
				mentioned++
			}
		}
	}
	require.Equal(t, 1, mentioned, "each member is in one range")
}

func FuzzDecode(f *testing.F) {
	for _, m := range samples() {
		f.Add(m.append(nil))
	}
	f.Fuzz(func(t *testing.T, body []byte) {
		m, err := decode(body)
		_, checkErr := checkMessage(body)
		require.Equal(t, err, checkErr)
		if err != nil {
			return
		}
		again, err := decode(m.append(nil))
		require.NoError(t, err)
		require.Equal(t, m, again)

		// Whatever it says, a node survives it and stays reachable.
		c := newCore(settings{name: "a", seeds: []string{"b"}, cluster: m.cluster, incarnation: 5, interval: 1e9, replyTimeout: 5e8, refuteTimeout: 2e9, forgetAfter: 1e15}, 0)
		c.step(0, "b", &message{kind: ping, cluster: m.cluster, entries: []entry{{name: "b", incarnation: 1}, {name: "c", incarnation: 1}}})
		c.step(1, "b", m)
		for range 20 {
			before := c.wake
			c.tick(c.wake)
			require.Greater(t, c.wake, before)
		}
		var digest uint64
		for _, p := range c.sorted {
			digest += p.hash()
		}
		require.Equal(t, digest, c.digest)
	})
}
