package adminapi

import "slices"

// A CompareRequest asks whether the replicas of a Raft group agree. The response is a Comparison.
type CompareRequest struct {
	Part string `json:"part,omitempty"`
}

// A Verdict is the conclusion of a Comparison.
type Verdict string

// The verdicts.
const (
	Agree        Verdict = "agree"        // all members have the same hash
	Differ       Verdict = "differ"       // members with the same version of the state machine have different hashes
	Inconclusive Verdict = "inconclusive" // a member was not compared, or only the hashes of different versions differ
)

// A Comparison is the response of POST /v1/compare.
type Comparison struct {
	Part        string        `json:"part"`
	Verdict     Verdict       `json:"verdict"`
	Message     string        `json:"message"`
	Index       uint64        `json:"index,omitempty"`
	Hashes      []StateHash   `json:"hashes"` // in the order of the names of their first members
	NotCompared []NotCompared `json:"notCompared,omitempty"`
}

// A StateHash lists the members whose snapshots have the same bytes.
type StateHash struct {
	SHA256  string         `json:"sha256"`
	Bytes   int64          `json:"bytes"`
	Members []HashedMember `json:"members"`
}

// A HashedMember is a member of a StateHash.
type HashedMember struct {
	Name                string `json:"name"`
	StateMachineVersion uint64 `json:"stateMachineVersion,omitempty"`
}

// NotCompared is a member without a hash.
type NotCompared struct {
	Name   string `json:"name"`
	Reason string `json:"reason"`
}

// AddHash adds a member to the list for its hash.
func (c *Comparison) AddHash(sha256 string, bytes int64, member HashedMember) {
	i := slices.IndexFunc(c.Hashes, func(h StateHash) bool { return h.SHA256 == sha256 })
	if i < 0 {
		i, c.Hashes = len(c.Hashes), append(c.Hashes, StateHash{SHA256: sha256, Bytes: bytes})
	}
	c.Hashes[i].Members = append(c.Hashes[i].Members, member)
}
