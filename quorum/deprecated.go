package quorum

import "cmp"

// ShortError is the former name of [QuorumError].
//
// Deprecated: Use [QuorumError].
type ShortError = QuorumError

// ErrSuperseded is the former name of [ErrRestarted].
//
// Deprecated: Use [ErrRestarted].
var ErrSuperseded = ErrRestarted

// normalized returns v with Run moved to Nonce.
func (v Version) normalized() Version {
	v.Nonce, v.Run = cmp.Or(v.Nonce, v.Run), 0
	return v
}

func (e QuorumError) withDeprecatedFields() *QuorumError {
	e.Wanted, e.Of = e.Need, e.Nodes
	return &e
}

func (p PeerStatus) withDeprecatedFields() PeerStatus {
	p.Met = p.KnowsIncarnation
	return p
}

func (s Stats) withDeprecatedFields() Stats {
	s.Repaired, s.WrittenBack = s.ReadRepairs, s.WriteBacks
	return s
}
