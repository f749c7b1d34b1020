package pbft

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"math/rand/v2"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/parley-go/parley/pbft/internal/core"
	"github.com/parley-go/parley/transport/sim"
)

// randomLiar changes half of a member's votes and responses. It signs the changed votes.
// It does not time its offers of checkpoints, with which it could keep a node behind:
// SAFETY.md#open-points
func randomLiar(group Group, name string, seed uint64, lying *atomic.Bool) tap {
	s, _ := newSigner(group, keyOf(name))
	// The choice depends only on the seed and the occasion, and not on the order of goroutines.
	choices := func(to string, body []byte) *rand.Rand {
		return rand.New(rand.NewChaCha8(sha256.Sum256(fmt.Append(bytes.Clone(body), to, seed, time.Now().UnixNano()))))
	}
	send := func(to string, m *core.Message) bool {
		if !lying.Load() {
			return true
		}
		random := choices(to, m.Signature[:])
		switch random.IntN(14) {
		case 0:
			return false
		case 1:
			m.View += 1 + random.Uint64N(3)
		case 2:
			m.Number += random.Uint64N(4) - 1
		case 3:
			m.Prepared = random.Uint64N(m.View + 1)
		case 4:
			m.Kind = core.Kind(random.IntN(int(core.Checkpoint) + 1))
		case 5:
			m.Certificate, m.Changes = core.Certificate{}, m.Changes[:len(m.Changes)/2]
		case 6:
			own := request{session: random.Uint64(), operations: []operation{{query: true}}}
			own.sign(s)
			m.Batch = &core.Batch{Author: m.From, Data: encode((&batch{own}).code)}
			m.Digest = m.Batch.Digest()
		default:
			return true
		}
		signed := m.Statement
		if signed.Kind == core.Propose {
			signed.Kind = core.Prepare
		}
		m.Signature = s.Sign(signed)
		return true
	}
	answer := func(service string, _, response []byte) []byte {
		if random := choices(service, response); lying.Load() && random.IntN(2) == 0 {
			response = bytes.Clone(response)
			response[random.IntN(len(response))] ^= 1 << random.IntN(8)
		}
		return response
	}
	return tap{send: send, answer: answer}
}

// Clients write while messages get lost, and nodes crash alone and together. With odd seeds disks
// are replaced. With even ones f members lie, among them the first primary.
func TestEachCommandIsAppliedOnceUnderFaults(t *testing.T) {
	sim.Seeds(t, 2, func(t *testing.T, seed uint64) {
		s := setup{members: 4 + int((seed-1)/2%4), checkpoints: 3, taps: map[string]tap{}}
		s.network = sim.Config{Seed: seed, Faults: sim.Faults{Drop: 0.05, Duplicate: 0.05, Reorder: 0.05}}
		if seed%3 == 0 {
			s.network.Uneven = &sim.Uneven{}
		}
		var lying atomic.Bool
		for _, name := range []string{"a", "b"}[:core.Faulty(s.members)] {
			s.taps[name] = randomLiar(groupOf(s.members), name, seed, &lying)
		}
		simulate(t, s, func(c *cluster) {
			lying.Store(seed%2 == 0)
			const each, size = 8, 3
			var writers errgroup.Group
			want := make([]string, 2*each)
			for i, client := range []*Client{c.ann, c.connect("bob")} {
				writers.Go(func() error {
					for j := range each {
						command := fmt.Sprintf("%d%d,", i, j)
						receipt, err := client.Propose(c.within(10*time.Minute), []byte(command))
						if err != nil {
							return err
						}
						length, _ := strconv.Atoi(string(receipt.Result))
						want[length/size-1] = command
						time.Sleep(time.Duration(j%2*(701+i)) * time.Millisecond)
					}
					return nil
				})
			}
			random := c.Rand("faults")
			for range 5 {
				c.causeFault(random, !lying.Load())
			}
			c.NoError(writers.Wait())
			c.ready(c.names...)
			c.expect(strings.Join(want, ""))
			for name, n := range c.nodes {
				c.True(lying.Load() || n.Stats().Rejected == 0, "%s has rejected an honest message", name)
			}
		})
	})
}

func (c *cluster) causeFault(random *rand.Rand, mayLoseDisk bool) {
	name, pause := c.names[random.IntN(len(c.names))], time.Duration(random.Int64N(1e9))
	time.Sleep(pause >> random.IntN(8))
	switch fault := random.IntN(4); {
	case fault == 0:
		c.crash(c.names...)
		c.start(c.names...)
	case fault == 1 && mayLoseDisk:
		c.replaceDisk(name)
		c.ready(name)
	case fault <= 2:
		c.crash(name)
		time.Sleep(3 * pause)
		c.start(name)
	default:
		c.Partition(c.names[:2], c.names[2:])
		time.Sleep(3 * pause)
		c.Heal()
	}
}
