package pbft

import (
	"bytes"
	"encoding/json"
	"errors"
	"flag"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/pbft/internal/core"
	"github.com/parley-go/parley/raft"
)

var create = flag.Bool("create", false, "write the golden files that do not exist")

func golden(t *testing.T, release, name string, content func() []byte) []byte {
	path := filepath.Join("testdata", release, name)
	data, err := os.ReadFile(path)
	if *create && errors.Is(err, fs.ErrNotExist) {
		data = content()
		err = os.WriteFile(path, data, 0o644)
	}
	require.NoError(t, err)
	return data
}

// A sample is a value in which all fields differ, and a way to make an empty one.
type sample struct {
	value format
	empty func() format
}

func samples() map[string]sample {
	votes := []core.Vote{{From: 1, Signature: core.Signature{2}}, {From: 3, Signature: core.Signature{4}}}
	certificate := core.Certificate{View: 5, Digest: core.Digest{6}, Votes: votes}
	message := func(kind core.Kind) *core.Message {
		s := core.Statement{Kind: kind, Number: 7, View: 8, Prepared: 9, Digest: core.Digest{10}}
		signed := core.Signed{Statement: s, Vote: core.Vote{From: 1, Signature: signerOf("b").Sign(s)}}
		return &core.Message{Signed: signed, Batch: &core.Batch{Author: 11, Data: []byte("data")}, Certificate: certificate, Changes: []core.Signed{signed}}
	}
	q := request{session: 12, seq: 13, after: 14, operations: []operation{{false, []byte("command")}, {true, []byte("query")}, {}}}
	q.sign(signerOf("ann"))
	r := reply{true, 15, 16, []result{{succeeded, []byte("result")}, {failed, []byte("error")}, {dropped, nil}}, []core.Digest{{17}}}
	m := manifest{18, 19, []core.Digest{{20}}, votes, certificate}
	table := sessionTable{{publicKey{21}, 22, []*session{{23, 24, core.Digest{25}, r, requestTree(&q, &r).root()}}}}
	all := map[string]sample{
		"request":         {q.code, func() format { return new(request).code }},
		"batch":           {(&batch{q, q}).code, func() format { return new(batch).code }},
		"reply":           {(&signedReply{r, core.Signature{26}}).code, func() format { return new(signedReply).code }},
		"proof":           {(&proof{27, r.path, votes}).code, func() format { return new(proof).code }},
		"manifest":        {m.code, func() format { return new(manifest).code }},
		"checkpoint-vote": {(&core.Signed{Statement: m.statement(), Vote: votes[0]}).Code, func() format { return new(core.Signed).Code }},
		"node-state":      {(&nodeState{1, 28, totals{29, 30}, table}).code, func() format { return new(nodeState).code }},
		"history":         {(&history{[]core.Message{*message(core.Decision)}, m}).code, func() format { return new(history).code }},
	}
	for name, kind := range map[string]fetchKind{"decisions": fetchDecisions, "vote": fetchVote, "piece": fetchPiece} {
		all["fetch-"+name] = sample{(&fetch{kind, 31, 32}).code, func() format { return new(fetch).code }}
	}
	for name, kind := range map[string]core.Kind{
		"propose": core.Propose, "prepare": core.Prepare, "commit": core.Commit, "view-change": core.ViewChange,
		"decision": core.Decision, "probe": core.Probe, "report": core.Report, "first-vote": core.FirstVote,
	} {
		all["message-"+name] = sample{message(kind).Code, func() format { return new(core.Message).Code }}
	}
	return all
}

func inquirySamples() map[string]sample {
	offer := request{key: publicKey{2}, session: 3, seq: 4, after: 5, id: core.Digest{6}}
	return map[string]sample{
		"inquiry":       {(&inquiry{7, []request{offer}}).code, func() format { return new(inquiry).code }},
		"inquiry-reply": {(&inquiryReply{true, []bool{false, true}}).code, func() format { return new(inquiryReply).code }},
	}
}

func TestPeerCallsMatchTheGoldenFiles(t *testing.T) {
	for name, kind := range map[string]peerCallKind{"inquiry": inquiryCall, "message": messageCall, "request": requestCall} {
		encoded := encodePeerCall(kind, []byte("body"))
		data := golden(t, "release6", "call-"+name+".bin", func() []byte { return encoded })
		require.Equal(t, data, encoded)
		var decoded peerCall
		require.NoError(t, decodeUpTo(peerCallVersion, data, decoded.code))
		require.Equal(t, peerCall{kind, []byte("body")}, decoded)
		require.ErrorIs(t, decode(data, new(fetch).code), raft.ErrVersion, "a call is no fetch")
	}
}

func TestPermitMatchesTheGoldenFile(t *testing.T) {
	data := golden(t, "release6", "permit.bin", func() []byte { return []byte(permitMessage) })
	require.Equal(t, permitMessage, string(data))
}

func TestFormatsMatchTheGoldenFiles(t *testing.T) {
	checkSamples(t, "release3", samples())
	checkSamples(t, "release6", inquirySamples())
}

func checkSamples(t *testing.T, release string, all map[string]sample) {
	for name, s := range all {
		data := golden(t, release, name+".bin", func() []byte { return encode(s.value) })
		require.Equal(t, data, encode(s.value), name)
		decoded := s.empty()
		require.NoError(t, decode(data, decoded), name)
		require.Equal(t, data, encode(decoded), name)
		for size := range data {
			require.Error(t, decode(data[:size], s.empty()), name)
		}
		data[0]++
		require.ErrorIs(t, decode(data, s.empty()), raft.ErrVersion, name)
	}
}

func TestNodeStateOfVersion2MatchesTheGoldenFile(t *testing.T) {
	kept := &session{1, announcement + 2, core.Digest{3}, reply{false, 5, 6, []result{{failed, []byte("error")}}, []core.Digest{{7}}}, core.Digest{8}}
	old := &session{9, 10, core.Digest{11}, reply{false, 4, 12, []result{{succeeded, []byte("result")}}, []core.Digest{{13}}}, core.Digest{14}}
	state := nodeState{2, 15, totals{16, 17}, sessionTable{{publicKey{18}, 19, []*session{old, kept}}}.withoutReplies(4)}
	data := golden(t, "release4", "node-state.bin", func() []byte { return encodeVersion(2, state.code) })
	require.Equal(t, data, encodeVersion(2, state.code))
	require.NotContains(t, string(data), "result")
	var decoded nodeState
	require.NoError(t, decodeUpTo(snapshotVersion, data, decoded.code))
	require.Equal(t, state, decoded)
	require.ErrorIs(t, decode(data, new(nodeState).code), raft.ErrVersion, "a reader of version 1 refuses it")
	data[0]++
	require.ErrorIs(t, decodeUpTo(snapshotVersion, data, new(nodeState).code), raft.ErrVersion)
}

// storedNode is all that a node has saved, and a receipt of its group.
type storedNode struct {
	Identity      raft.Identity
	SnapshotIndex uint64
	Snapshot      []byte
	Entries       []raft.Entry
	Receipt       Receipt
}

func recordNode(t *testing.T) (data []byte) {
	simulate(t, setup{checkpoints: 8}, func(c *cluster) {
		stored := storedNode{Receipt: c.propose(5, "x")}
		c.pass(time.Second)
		stored.Identity, _ = c.disks["a"].Identify(raft.Identity{})
		state, _ := c.disks["a"].Load()
		r, err := c.disks["a"].OpenSnapshot()
		c.NoError(err)
		stored.SnapshotIndex, stored.Entries = state.Snapshot.Index, state.Entries
		stored.Snapshot, _ = readAt(r, 0, r.Size())
		data, _ = json.MarshalIndent(stored, "", "\t")
	})
	return data
}

func TestStoredNodeAndReceiptOfRelease3(t *testing.T) { openStoredNode(t, "release3", 1) }
func TestStoredNodeAndReceiptOfRelease4(t *testing.T) { openStoredNode(t, "release4", 2) }

func openStoredNode(t *testing.T, release string, version uint8) {
	var stored storedNode
	require.NoError(t, json.Unmarshal(golden(t, release, "node.json", func() []byte { return recordNode(t) }), &stored))
	require.NoError(t, groupOf(4).Verify([]byte("x"), stored.Receipt))

	config := loneConfig(t)
	config.Storage.Identify(stored.Identity)
	w, _ := config.Storage.CreateSnapshot(raft.SnapshotInfo{Index: stored.SnapshotIndex, Term: 1})
	w.Write(stored.Snapshot)
	require.NoError(t, w.Commit())
	require.NoError(t, config.Storage.Save(raft.Batch{ResetTo: stored.Entries[0].Index, Entries: stored.Entries}))
	n, err := Start(config)
	require.NoError(t, err)
	require.NoError(t, n.Close())
	require.Equal(t, "xxxxx", config.StateMachine.(*text).String())
	require.NotZero(t, n.Stats().Commands, "some come from the log")
	require.True(t, n.core.Ready())
	require.Equal(t, version, n.period.version)

	stored.Entries[0].Data[0]++
	_, err = Start(config)
	require.ErrorIs(t, err, raft.ErrVersion)
}

func FuzzDecoders(f *testing.F) {
	all := samples()
	maps.Copy(all, inquirySamples())
	f.Add(encodePeerCall(messageCall, []byte("body")))
	for _, s := range all {
		f.Add(encode(s.value))
	}
	f.Add(encodeTrailer(formatVersion, all["manifest"].value))
	f.Fuzz(func(t *testing.T, data []byte) {
		for name, s := range all {
			if first, second := s.empty(), s.empty(); decode(data, first) == nil {
				require.NoError(t, decode(encode(first), second), name)
				require.Equal(t, encode(first), encode(second), name)
			}
		}
		readTrailer(bytes.NewReader(data), int64(len(data)), formatVersion, new(manifest).code)
		decodeUpTo(snapshotVersion, data, new(nodeState).code)
		decodeUpTo(peerCallVersion, data, new(peerCall).code)
		new(recordLog).read(raft.State{Entries: []raft.Entry{{Index: 1, Data: data}}}, 6)
	})
}
