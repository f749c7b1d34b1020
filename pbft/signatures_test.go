package pbft

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/pbft/internal/core"
)

func TestReplyWithAWrongSignatureJoinsNoReceipt(t *testing.T) {
	liar := tap{answer: func(service string, _, response []byte) []byte {
		var r signedReply
		if service != "pbft/test" || decode(response, r.code) != nil {
			return response
		}
		r.signature[0]++
		return encode(r.code)
	}}
	simulate(t, setup{taps: map[string]tap{"b": liar}}, func(c *cluster) {
		c.propose(1, "x")
		c.Cut("c", "ann")
		c.Cut("d", "ann")
		time.AfterFunc(time.Second, c.Heal) // until then, only a and b reply
		c.NoError(c.group.Verify([]byte("y"), c.propose(1, "y")))
	})
}

func TestVoteWithAWrongSignatureJoinsNoCheckpoint(t *testing.T) {
	liar := tap{answer: func(service string, request, response []byte) []byte {
		var vote core.Signed
		if _, ok := isFetch(service, request, fetchVote); !ok || decode(response, vote.Code) != nil {
			return response
		}
		vote.Signature[0]++
		return encode(vote.Code)
	}}
	slow := tap{answer: func(service string, request, response []byte) []byte {
		if _, ok := isFetch(service, request, fetchVote); ok {
			time.Sleep(100 * time.Millisecond) // so that the vote of the liar comes first
		}
		return response
	}}
	simulate(t, setup{checkpoints: 3, taps: map[string]tap{"b": liar, "c": slow, "d": slow}}, func(c *cluster) {
		c.pass(time.Second)
		saved, err := openSnapshot(c.disks["a"])
		c.NoError(err)
		defer saved.close()
		c.True(saved.isProved(signerOf("a").keyring))
	})
}

func TestCheckpointNeedsTheSignatureOfAnHonestMember(t *testing.T) {
	votes := func(s core.Statement, names ...string) (votes []core.Vote) {
		for member, name := range names {
			votes = append(votes, core.Vote{From: member, Signature: signerOf(name).Sign(s)})
		}
		return votes
	}
	keys := signerOf("d").keyring
	m := manifest{number: 8}
	m.decision.Votes = votes(core.Statement{Kind: core.Commit, Number: m.number}, "a", "b", "c")
	m.votes = votes(m.statement(), "a", "b")
	require.True(t, m.isProved(keys))
	m.votes = votes(m.statement(), "a")
	require.False(t, m.isProved(keys))
	m.votes = votes(m.statement(), "a", "a")
	require.False(t, m.isProved(keys), "a has signed in the name of b")
}
