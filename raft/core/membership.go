package core

import (
	"errors"
	"fmt"
	"slices"

	"github.com/cespare/xxhash/v2"

	"github.com/parley-go/parley/internal/codec"
	"github.com/parley-go/parley/raft/internal/decode"
	"github.com/parley-go/parley/transport"
)

// MaxMembers is the largest number of nodes in a Membership.
const MaxMembers = 255

// A Membership names the nodes of a group (chapter 4).
type Membership struct {
	// Voters elect leaders and commit entries. No name occurs twice.
	Voters []string
	// Learners receive the log, but have no vote (section 4.2.1). A voter is not a
	// learner.
	Learners []string
	// Outgoing has the previous voters while a change is in progress. The leader sets it. In the
	// meantime, every decision needs a majority of Voters and a majority of Outgoing (section
	// 4.3). Leave it empty in a membership that you ask for.
	Outgoing []string
	// Version identifies the voters and learners that a running group had when this
	// membership was read from it. With it, a change is refused if the group has other
	// members by now. It is not part of the encoding.
	Version uint64
}

// Clone returns a copy that shares no memory with m. All lists are sorted.
func (m Membership) Clone() Membership {
	c := Membership{Voters: slices.Clone(m.Voters), Learners: slices.Clone(m.Learners), Outgoing: slices.Clone(m.Outgoing), Version: m.Version}
	slices.Sort(c.Voters)
	slices.Sort(c.Learners)
	slices.Sort(c.Outgoing)
	return c
}

// IsVoter reports whether the node has a vote, before or after the present change.
func (m Membership) IsVoter(node string) bool {
	return slices.Contains(m.Voters, node) || slices.Contains(m.Outgoing, node)
}

// Contains reports whether the node is a voter or a learner.
func (m Membership) Contains(node string) bool {
	return m.IsVoter(node) || slices.Contains(m.Learners, node)
}

// Equal reports whether two memberships are the same. Their lists must be sorted, as in
// the result of Clone.
func (m Membership) Equal(o Membership) bool {
	return slices.Equal(m.Voters, o.Voters) && slices.Equal(m.Learners, o.Learners) && slices.Equal(m.Outgoing, o.Outgoing)
}

// Validate returns an error if a group cannot change to this membership. The error
// matches ErrMembership.
func (m Membership) Validate() error {
	if len(m.Voters) == 0 {
		return fmt.Errorf("%w: no voters", ErrMembership)
	}
	if len(m.Outgoing) > 0 {
		return fmt.Errorf("%w: Outgoing must be empty", ErrMembership)
	}
	all := slices.Concat(m.Voters, m.Learners)
	if len(all) > MaxMembers {
		return fmt.Errorf("%w: %d nodes, the limit is %d", ErrMembership, len(all), MaxMembers)
	}
	slices.Sort(all)
	for i, name := range all {
		if err := transport.CheckName("node", name); err != nil {
			return fmt.Errorf("%w: %w", ErrMembership, err)
		}
		if i > 0 && all[i-1] == name {
			return fmt.Errorf("%w: node %q occurs twice", ErrMembership, name)
		}
	}
	return nil
}

// hash returns a hash of the voters and learners, which is never 0.
func (m Membership) hash() uint64 {
	data, _ := Membership{Voters: m.Voters, Learners: m.Learners}.AppendBinary(nil) // the error is always nil
	return max(xxhash.Sum64(data), 1)
}

// isJoint reports whether the voters are changing (a joint configuration, section 4.3).
func (m Membership) isJoint() bool { return len(m.Outgoing) > 0 }

// checkQuorums calls ok with Voters and, during a change, with Outgoing. It reports
// whether ok returned true for all of them.
func (m Membership) checkQuorums(ok func(voters []string) bool) bool {
	return len(m.Voters) > 0 && ok(m.Voters) && (len(m.Outgoing) == 0 || ok(m.Outgoing))
}

// stepToward returns the next membership on the way to another one. If the voters differ,
// that is a joint one.
func (m Membership) stepToward(to Membership) Membership {
	to = to.Clone()
	if !slices.Equal(m.Voters, to.Voters) {
		to.Outgoing = slices.Clone(m.Voters)
	}
	return to
}

const membershipFormat = 1

// fields lists what follows the version of the format. The lists must be sorted.
func (m *Membership) fields(c *codec.Codec) {
	for _, list := range [...]*[]string{&m.Voters, &m.Learners, &m.Outgoing} {
		last := ""
		for i := range codec.Len(c, list, MaxMembers) {
			name := &(*list)[i]
			codec.String(c, name, transport.MaxName)
			c.Require(*name > last) // a name is never empty
			last = *name
		}
	}
}

// AppendBinary appends the encoded membership to b. Equal memberships have equal
// encodings. The error is always nil.
func (m Membership) AppendBinary(b []byte) ([]byte, error) {
	sorted := m.Clone()
	c := codec.Codec{Data: append(b, membershipFormat)}
	sorted.fields(&c)
	return c.Data, nil
}

var errMalformedMembership = errors.New("raft: malformed membership")

// UnmarshalBinary decodes what AppendBinary has encoded. It allocates at most a small
// multiple of len(data), whatever data contains.
func (m *Membership) UnmarshalBinary(data []byte) error {
	data, err := decode.CutVersion("the membership", data, membershipFormat)
	if err != nil {
		return err
	}
	var next Membership
	c := codec.Decoder(data)
	next.fields(c)
	if !c.Done() {
		return errMalformedMembership
	}
	*m = next
	return nil
}
