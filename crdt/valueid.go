package crdt

import (
	"strings"

	"github.com/parley-go/parley/crdt/internal/valueid"
)

// AddValueID is only for package replicate. It adds the ID of a value to the replica name of a new,
// empty state. It does nothing if the state draws a random ID, or does not number its changes.
func AddValueID[S State[S]](s S, id valueid.Hash) {
	numbered, ok := State[S](s).(interface{ numberedUnder() *identity })
	if !ok {
		return
	}
	if d := numbered.numberedUnder(); d != nil && strings.Contains(d.name, idSeparator) {
		*d = newIdentity(valueid.Add(d.name, id))
	}
}

// numberedUnder returns the identity under which a state numbers its changes, or nil.
func (c *causalCRDT) numberedUnder() *identity {
	if c.shared == nil {
		return nil
	}
	return &c.shared.identity
}

func (c *GCounter) numberedUnder() *identity  { return &c.counts.identity }
func (c *PNCounter) numberedUnder() *identity { return &c.counts.identity }
