package raft_test

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/transport/sim"
)

// hashAt returns the hash of the state that a recorder had after an entry.
func (s *recorder) hashAt(index uint64) string {
	s.mu.Lock()
	defer s.mu.Unlock()
	n, _ := slices.BinarySearch(s.indices, index+1)
	sum := sha256.New()
	check(must((&recorder{commands: s.commands[:n], indices: s.indices[:n]}).Snapshot())(sum))
	return hex.EncodeToString(sum.Sum(nil))
}

// proposeUntilDone proposes commands on a node, in a session where it can open one. Its pauses end at random.
func (s *simulatedGroup) proposeUntilDone(ctx context.Context, name string, pause time.Duration) {
	random := s.Rand("client", name)
	for ctx.Err() == nil {
		node := s.node(name)
		propose := node.Propose
		limited, cancel := context.WithTimeout(ctx, 3*time.Second)
		if session, err := node.NewSession(limited); err == nil && random.IntN(2) == 0 {
			propose = session.Propose
		}
		for range 1 + random.IntN(20) {
			_, _ = propose(limited, fmt.Append(nil, random.Uint32())) // any outcome will do
			time.Sleep(time.Duration(random.Int64N(int64(pause))))
		}
		cancel()
	}
}

// Two nodes compare the replicas again and again, under load and with faults. Each hash must be that of
// the state at the index. When the faults have ended, all members must agree, although the load goes on.
func TestCompareUnderFaults(t *testing.T) {
	sim.Seeds(t, 2, func(t *testing.T, seed uint64) {
		delay := sim.Constant(time.Millisecond << (seed % 7))
		config := sim.Config{Seed: seed, Faults: sim.Faults{Delay: delay, Drop: 0.02, Duplicate: 0.02, Reorder: 0.02}}
		group := raft.Config{Voters: abc, Learners: []string{"d"}, SnapshotEntries: 20, KeepEntries: 5}
		simulate(t, config, group, func(t *testing.T, s *simulatedGroup) {
			random, members := s.Rand("faults"), []string{"a", "b", "c", "d"}
			except := func(name string) []string {
				return slices.DeleteFunc(slices.Clone(members), func(n string) bool { return n == name })
			}
			s.delay = time.Duration(random.IntN(2)) * 20 * time.Millisecond
			s.start(members...)
			s.waitForAll()

			load, stopLoad := context.WithCancel(t.Context())
			faults, stopFaults := context.WithCancel(load)
			var clients, comparers sync.WaitGroup
			defer clients.Wait()
			defer stopLoad()
			for _, name := range abc {
				pause := 100 * time.Millisecond << random.IntN(4)
				clients.Go(func() { s.proposeUntilDone(load, name, pause) })
			}
			results := make([][]raft.Comparison, 2)
			for i, name := range []string{"a", "d"} {
				comparers.Go(func() { results[i] = s.compareUntilDone(faults, name) })
			}
			for range 4 {
				s.pass(time.Duration(random.Int64N(int64(3 * time.Second))))
				victim := members[random.IntN(len(members))]
				switch random.IntN(4) {
				case 0:
					s.Partition([]string{victim}, except(victim))
				case 1:
					s.Heal()
				default:
					s.crash(victim)
					s.pass(time.Duration(random.Int64N(int64(3 * time.Second))))
					s.restart(victim)
				}
			}
			stopFaults()
			comparers.Wait()
			s.Heal()
			for _, from := range members {
				for _, to := range except(from) {
					s.Link(from, to).Set(sim.Faults{Delay: delay})
				}
			}
			ctx, cancel := timeout(s, time.Minute)
			defer cancel()
			for _, name := range members {
				require.NoError(t, s.nodes[name].Barrier(ctx))
			}
			commit := s.leader().Status().Commit
			last, err := s.nodes["b"].Compare(ctx)
			require.NoError(t, err)
			require.True(t, last.Agree, "%+v", last)
			require.GreaterOrEqual(t, last.Index, commit)

			stopLoad()
			clients.Wait()
			s.waitForAll()
			for _, c := range slices.Concat(results[0], results[1], []raft.Comparison{last}) {
				require.False(t, c.Differ, "%+v", c)
				want := s.states["a"].hashAt(c.Index)
				for _, m := range c.Members {
					require.True(t, m.Hash == want || m.Hash == "" && m.Problem != "", "%+v", c)
				}
			}
			t.Logf("%d comparisons have ended during the faults", len(results[0])+len(results[1]))
		})
	})
}

// compareUntilDone returns the results of repeated comparisons. It cancels some of them.
func (s *simulatedGroup) compareUntilDone(ctx context.Context, name string) (results []raft.Comparison) {
	random := s.Rand("comparer", name)
	for ; ctx.Err() == nil; time.Sleep(time.Duration(random.Int64N(int64(time.Second)))) {
		limited, cancel := context.WithTimeout(context.Background(), 200*time.Millisecond<<random.IntN(8))
		c, err := s.node(name).Compare(limited)
		cancel()
		if err == nil {
			results = append(results, c)
		}
	}
	return results
}
