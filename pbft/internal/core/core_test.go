package core

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestQuorumsOverlapAtEverySize(t *testing.T) {
	for n := MinMembers; n <= MaxMembers; n++ {
		require.Greater(t, 2*Quorum(n)-n, Faulty(n), "two quorums of %d share an honest member", n)
		require.LessOrEqual(t, Quorum(n), n-Faulty(n), "the honest members of %d are a quorum", n)
	}
}

func TestWrongMessagesAreRejected(t *testing.T) {
	batch, other := &Batch{1, []byte{1}}, &Batch{2, []byte{2}}
	votes := func(kind Kind, number, view uint64, b *Batch) Certificate {
		return certificateOf(4, Statement{Kind: kind, Number: number, View: view, Digest: b.Digest()})
	}
	change := func(from int, view, prepared uint64, b *Batch) Signed {
		return signed(from, Statement{ViewChange, 3, view, prepared, b.Digest()})
	}
	propose := func(m *Message, from int, view uint64, b *Batch) {
		m.Signed, m.Batch = signed(from, Statement{Prepare, 3, view, 0, b.Digest()}), b
		m.Kind = Propose
	}
	for name, spoil := range map[string]func(m *Message){
		"":                          func(*Message) {},
		"not the primary":           func(m *Message) { propose(m, 1, 2, batch) },
		"forged":                    func(m *Message) { m.Signature[0]++ },
		"no batch":                  func(m *Message) { m.Batch = nil },
		"batch of another digest":   func(m *Message) { m.Batch = other },
		"batch is not the prepared": func(m *Message) { propose(m, 2, 2, other) },
		"lower certificate":         func(m *Message) { propose(m, 2, 2, other); m.Certificate = votes(Prepare, 3, 0, other) },
		"few changes":               func(m *Message) { m.Changes = m.Changes[:2] },
		"change twice":              func(m *Message) { m.Changes[2] = m.Changes[1] },
		"change of another view":    func(m *Message) { m.Changes[2] = change(2, 1, 0, other) },
		"change of another batch":   func(m *Message) { m.Changes[2] = signed(2, Statement{Kind: ViewChange, Number: 2, View: 2}) },
		"change of another kind":    func(m *Message) { m.Changes[2] = signed(2, Statement{Kind: Commit, Number: 3, View: 2}) },
		"forged change":             func(m *Message) { m.Changes[0].Prepared = 0 },
		"claim of the same view":    func(m *Message) { m.Changes[2], m.Certificate = change(2, 2, 3, batch), votes(Prepare, 3, 2, batch) },
		"few votes":                 func(m *Message) { m.Certificate.Votes = m.Certificate.Votes[:2] },
		"vote twice":                func(m *Message) { m.Certificate.Votes[0] = m.Certificate.Votes[1] },
		"votes of another batch":    func(m *Message) { m.Certificate = votes(Prepare, 2, 1, batch) },
		"another author":            func(m *Message) { m.Changes = nil; propose(m, 0, 0, batch) },
		"invalid data":              func(m *Message) { m.Changes = nil; propose(m, 0, 0, &Batch{0, []byte{1, 2}}) },
		"decision of prepares":      func(m *Message) { m.Kind = Decision },
		"decision of another batch": func(m *Message) { m.Kind, m.Certificate = Decision, votes(Commit, 3, 0, other) },
		"change without its proof":  func(m *Message) { m.Signed = change(1, 3, 3, batch) },
		"change without its batch":  func(m *Message) { m.Signed, m.Batch = change(1, 3, 2, batch), nil },
		"vote with a further field": func(m *Message) { m.Signed = signed(1, Statement{Commit, 3, 0, 1, batch.Digest()}) },
		"record":                    func(m *Message) { m.Kind = FirstVote },
	} {
		m := &Message{Certificate: votes(Prepare, 3, 1, batch)}
		m.Changes = []Signed{change(0, 2, 1, other), change(1, 2, 2, batch), change(2, 2, 0, other)}
		propose(m, 2, 2, batch)
		spoil(m)
		w := runningWorld(4)
		w.nodes[3].step(m)
		require.Equal(t, name != "", w.nodes[3].rejected == 1, name)
		require.Equal(t, name != "", len(w.queue) == 0, name)
	}
}

// A node with an empty disk votes on these batches, although it may have voted on them before.
func TestFirstBatchesMustBeEmpty(t *testing.T) {
	for name, batch := range map[string]*Batch{"empty": {}, "with data": {Data: []byte{1}}, "another author": {Author: 1}} {
		n := newWorld(4).nodes[3]
		n.restart()
		for number := uint64(1); number <= EmptyBatches; number++ {
			m := &Message{Signed: signed(0, Statement{Kind: Prepare, Number: number, Digest: batch.Digest()}), Batch: batch}
			m.Kind = Propose
			n.step(m)
			require.Equal(t, name == "empty", n.latest[Propose][0] == m, "batch %d, %s", number, name)
			n.step(decision(4, number, new(Batch)))
		}
	}
}

// Such a vote would spoil the certificate or the proposal that it joins.
func TestVoteWithAWrongSignatureIsRejected(t *testing.T) {
	for _, kind := range []Kind{Prepare, Commit, ViewChange} {
		n := runningWorld(4).nodes[3]
		vote := &Message{Signed: signed(1, Statement{Kind: kind, Number: 3, View: 1})}
		forged := *vote
		forged.Signature[0]++
		n.step(&forged)
		require.EqualValues(t, 1, n.rejected, "kind %d", kind)
		n.step(vote)
		require.Same(t, vote, n.latest[kind][1], "kind %d", kind)
	}
}

func TestReportsMustBeFreshAndProved(t *testing.T) {
	n := newWorld(4).nodes[0]
	n.restart()
	n.step(&Message{Signed: signed(1, Statement{Kind: Report, Digest: Digest{77}})})
	n.step(&Message{Signed: signed(2, Statement{Kind: Report, Number: 1 << 60, Digest: n.config.Nonce})})
	for range 3 {
		n.step(&Message{Signed: signed(3, Statement{Kind: Report, Digest: n.config.Nonce})})
	}
	require.Equal(t, []int{1, 2}, n.Unreported())
}

func TestFloodOfFutureVotesTakesBoundedMemory(t *testing.T) {
	w := runningWorld(4)
	w.nodes[3].liar = true
	n := w.nodes[1]
	for i := range uint64(10_000) {
		n.step(&Message{Signed: signed(3, Statement{Kind: Prepare + Kind(i%3), Number: 3 + i%2*i, View: i})})
	}
	require.Len(t, slices.Concat(n.early...), maxEarly)
	require.Len(t, n.disk, 1)
	require.Zero(t, n.View())
	w.expectProgress(99, testTimeout)
	require.Empty(t, w.violation)
}

func TestNodeThatIsCutOffStaysInTheNextView(t *testing.T) {
	n := runningWorld(4).nodes[2]
	n.submit(1)
	for range 1000 {
		n.tick()
	}
	require.EqualValues(t, 1, n.View())
}
