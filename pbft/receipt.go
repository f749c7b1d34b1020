package pbft

import (
	"fmt"

	"github.com/parley-go/parley/internal/codec"
	"github.com/parley-go/parley/pbft/internal/core"
)

// A Receipt proves that a group has applied a command. Store its fields in any way, for example
// as JSON, together with the command.
type Receipt struct {
	Index  uint64 // the raft.Command.Index that Apply has seen; no two commands share one
	Result []byte // what Apply has set
	Proof  []byte // signatures of f+1 members, and the hashes that connect them to the command
}

type proof struct {
	number uint64
	path   []core.Digest
	votes  []core.Vote
}

func (p *proof) code(c *codec.Codec) {
	codec.Int(c, &p.number)
	codeDigests(c, &p.path, maxPath)
	core.CodeVotes(c, &p.votes)
}

// Verify returns nil if the receipt proves that the group has applied the command with this index
// and result. It needs only Name and Members. The errors are ErrBadReceipt and ErrInvalid.
//
// One command can have several valid proofs. To recognize a receipt that is shown twice, use Index.
func (g Group) Verify(command []byte, receipt Receipt) error {
	k, err := newKeyring(Group{Name: g.Name, Members: g.Members})
	if err != nil {
		return err
	}
	var p proof
	if err := decode(receipt.Proof, p.code); err != nil {
		return fmt.Errorf("%w: %w", ErrBadReceipt, err)
	}
	leaf := operationLeaf(new(codec.Codec), receipt.Index, operation{data: command}, result{data: receipt.Result})
	if !core.SignedBy(k, k.witnesses(), resultsStatement(p.number, followPath(leaf, p.path)), p.votes) {
		return fmt.Errorf("%w: it lacks the signatures of %d members of %q for this command, index and result", ErrBadReceipt, k.witnesses(), g.Name)
	}
	return nil
}
