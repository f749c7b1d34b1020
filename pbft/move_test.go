package pbft

import (
	"crypto/ed25519"
	"crypto/sha256"
	"fmt"
	"strings"
	"testing"
	"time"
)

// The procedure of docs/pbft-operations.md. The new group keeps two members, and has two new ones.
func TestMoveToNewMembers(t *testing.T) {
	for _, disksAreLost := range []bool{false, true} {
		var exported string
		s := setup{checkpoints: 12, configure: func(_ string, config *Config) { config.StateMachine = &text{data: []byte(exported)} }}
		simulate(t, s, func(c *cluster) {
			oldGroup, oldReceipt := c.group, c.propose(3, "x")
			if disksAreLost {
				c.expect("xxx")
				c.crash("c", "d")
				a, b := c.nodes["a"], c.nodes["b"]
				c.crash("a", "b")
				c.Equal(a.Status().Decided, b.Status().Decided)
				exported = a.config.StateMachine.(*text).String()
				c.Equal(exported, b.config.StateMachine.(*text).String())
			} else {
				answer, err := c.ann.Query(c.within(time.Minute), nil)
				c.NoError(err)
				exported = string(answer)
				c.crash(c.names...)
			}

			c.names = []string{"a", "b", "e", "f"}
			c.group = Group{Name: fmt.Sprintf("test-%x", sha256.Sum256([]byte(exported))), Members: map[string]ed25519.PublicKey{}, Clients: oldGroup.Clients}
			for _, name := range c.names {
				c.group.Members[name] = publicOf(name)
			}
			clear(c.disks)
			c.start(c.names...)
			c.ready(c.names...)
			c.ann = c.connect("bob")
			c.Equal("4", string(c.propose(1, "y").Result))
			for range 2 { // from the log alone, and from a snapshot
				c.crash(c.names...)
				c.start(c.names...)
				c.propose(6, "y")
			}
			c.pass(time.Second)
			c.NotZero(c.nodes["a"].Status().Checkpoint)
			c.replaceDisk("f")
			c.expect("xxxy" + strings.Repeat("y", 12))
			c.NoError(oldGroup.Verify([]byte("x"), oldReceipt))
			c.ErrorIs(c.group.Verify([]byte("x"), oldReceipt), ErrBadReceipt)
		})
	}
}
