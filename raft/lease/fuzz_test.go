package lease

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func FuzzCommand(f *testing.F) {
	for _, c := range []command{
		{kind: openSession, node: "a"},
		{kind: beginEpoch},
		{kind: beginFirstEpoch, offset: 1},
		{kind: enableFormat, format: format2},
		{kind: finishSlot, name: "x", slot: 1},
		{kind: withdrawSlot, name: "x", slot: 2, now: 1},
		{kind: changeRequests, session: 1, batch: 1, operations: []operation{{acquire, 1, "x"}, {release, 1, ""}, {kind: closeSession}}},
		{kind: expireSessions, epoch: 2, sessions: []uint64{1}},
	} {
		f.Add(c.append(nil))
	}
	f.Fuzz(func(t *testing.T, input []byte) {
		var c, again command
		if c.decode(input) != nil || c.needs() > formatVersion {
			return
		}
		require.NoError(t, again.decode(c.append(nil)))
		require.Equal(t, c, again)
		s := newState()
		s.apply(1, &command{kind: openSession, node: "a"})
		s.apply(2, &command{kind: beginEpoch})
		s.apply(3, &c)
		s.apply(4, &c)
		_, err := decodeSnapshot(s.appendSnapshot(nil))
		require.NoError(t, err)
	})
}

func FuzzSnapshot(f *testing.F) {
	s := newState()
	s.apply(1, &command{kind: openSession, node: "a"})
	s.apply(2, &command{kind: changeRequests, session: 1, batch: 1, operations: []operation{{acquire, 1, "x"}, {acquire, 2, "x"}}})
	f.Add(s.appendSnapshot(nil))
	s.apply(3, &command{kind: enableFormat, format: format2})
	s.apply(4, &command{kind: finishSlot, name: "x", slot: 1})
	f.Add(s.appendSnapshot(nil))
	s.apply(5, &command{kind: enableFormat, format: format3})
	f.Add(s.appendSnapshot(nil))
	s.apply(6, &command{kind: enableFormat, format: format4})
	s.apply(7, &command{kind: beginFirstEpoch, offset: 1000})
	f.Add(s.appendSnapshot(nil))
	f.Fuzz(func(t *testing.T, input []byte) {
		if s, err := decodeSnapshot(input); err == nil {
			again, err := decodeSnapshot(s.appendSnapshot(nil))
			require.NoError(t, err)
			require.Equal(t, s.appendSnapshot(nil), again.appendSnapshot(nil))
		}
	})
}

func FuzzQueryAndReply(f *testing.F) {
	for kind := renewSession; kind <= findSlot; kind++ {
		f.Add((&query{kind: kind, session: 2, name: "x", token: 4}).append(nil))
	}
	f.Add((&report{ttl: 1, leases: []Info{{"x", "a", 2, 3}}}).append(nil))
	f.Add((&reply{ttl: 1, grants: []requestGrant{{1, 7}}, newest: 9, holder: Leader{"a", 1}}).append(nil))
	f.Fuzz(func(t *testing.T, input []byte) {
		var q, q2 query
		if q.decode(input) == nil {
			require.NoError(t, q2.decode(q.append(nil)))
			require.Equal(t, q, q2)
		}
		var r, r2 report
		if r.decode(input) == nil {
			require.NoError(t, r2.decode(r.append(nil)))
			require.Equal(t, r, r2)
		}
		var c, c2 clockReading
		if c.decode(input) == nil {
			require.NoError(t, c2.decode(c.append(nil)))
			require.Equal(t, c, c2)
		}
		var a, a2 reply
		if a.decode(input) == nil {
			require.NoError(t, a2.decode(a.append(nil)))
			require.Equal(t, a, a2)
		}
	})
}
