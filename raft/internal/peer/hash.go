package peer

import (
	"context"
	"crypto/sha256"

	"github.com/parley-go/parley/internal/codec"
)

// A HashRequest asks a member for one step of a comparison of the replicas. The caller repeats it to
// learn the progress, and to show that the comparison is still running.
type HashRequest struct {
	Group      uint64 // the random id of the caller's group
	Comparison uint64 // differs between comparisons
	Step       uint64 // increases whenever Index or End changes
	Index      uint64 // hash the state after this entry; with 0, only begin no snapshot
	End        bool   // the comparison has ended
}

func (q *HashRequest) fields(c *codec.Codec) {
	codec.Fixed(c, &q.Group)
	codec.Fixed(c, &q.Comparison)
	codec.Int(c, &q.Step)
	codec.Int(c, &q.Index)
	codec.StrictBool(c, &q.End)
}

func decodeHashRequest(data []byte) (q HashRequest, err error) {
	c := codec.Decoder(data)
	q.fields(c)
	_, err = takeRest(c)
	return q, err
}

// A HashState says how far a member is with a HashRequest.
type HashState uint8

// The states of a HashReply.
const (
	HashWaiting HashState = iota // the member begins no snapshot, and waits for an index or for its entry
	HashBusy                     // a snapshot or another comparison has to end first
	HashPassed                   // the member has applied later entries
	HashRunning                  // the member hashes its state
	HashDone                     // the reply has the hash
	HashFailed                   // the member cannot take part
)

// A HashReply is the response to a HashRequest. Later releases may append more fields to both.
type HashReply struct {
	State   HashState
	Reason  string // why there is no hash
	Commit  uint64 // the commit index of the member
	Version uint64 // Config.Version
	Size    int64  // of what the state machine has written
	Hash    []byte // the SHA-256 of that
}

func (r *HashReply) fields(c *codec.Codec) {
	codec.Bounded(c, &r.State, HashFailed)
	codec.Bytes(c, &r.Reason)
	codec.Int(c, &r.Commit)
	codec.Int(c, &r.Version)
	codec.Int(c, &r.Size)
	codec.CopiedBytes(c, &r.Hash, sha256.Size)
	c.Require(r.State != HashDone || len(r.Hash) == sha256.Size)
}

func decodeHashReply(response []byte) (r HashReply, err error) {
	c := codec.Decoder(response)
	r.fields(c)
	_, err = takeRest(c)
	return r, err
}

// Hash sends a HashRequest.
func (r *Requester) Hash(ctx context.Context, to Target, q HashRequest) (HashReply, error) {
	response, err := r.Call(ctx, to, &Request{Op: OpHash, Data: codec.Append(nil, q.fields)})
	if err != nil {
		return HashReply{}, err
	}
	return decodeHashReply(response)
}
