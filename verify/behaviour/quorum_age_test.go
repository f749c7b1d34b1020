package behaviour

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/parley-go/parley/quorum"
	"github.com/parley-go/parley/ring"
	"github.com/parley-go/parley/transport/sim"
	"github.com/parley-go/parley/vclock"
)

// The clock of a key of Siblings is on either side of each of its limits. Clients read through one node
// and write through another that has missed the last write, during a partition or just after it.
func TestSiblingsOldKey(t *testing.T) {
	simulatedSituations(t, "quorum/old-key", 16, func(t *testing.T, s *situation) {
		names := pick(s, 100, 1023, 1100, 16_000, 16_384, 59_000, 60_000)
		staysCutOff := s.chance(0.5)
		s.say("the clock has %d names; the writer stays cut off %v", names, staysCutOff)
		sim.Run(t, sim.Config{Seed: s.Inner, Faults: linkOf(time.Millisecond), Limit: time.Hour}, func(w *sim.World) {
			ctx := w.T().Context()
			nodes := startWithOldKey(w, names)
			w.Partition([]string{"n0", "n1"}, []string{"n2"})
			time.Sleep(5 * time.Second)
			replace := func(reader, writer *quorum.Siblings, value string) bool {
				_, seen, err := reader.Get(ctx, "key")
				if err != nil || writer.Put(ctx, "key", []byte(value), seen) != nil {
					s.cost("calls_failed_pct", 50)
					return false
				}
				return true
			}
			replace(nodes[0], nodes[0], "first")
			if !staysCutOff {
				w.Heal()
			}
			replaced := replace(nodes[0], nodes[2], "second")
			w.Heal()
			time.Sleep(5 * time.Second)
			if values, _, _ := nodes[1].Get(ctx, "key"); replaced && !slices.EqualFunc(values, []string{"second"}, hasText) {
				s.cost("wrong_values", 1)
			}
			for _, node := range nodes {
				node.Close()
			}
		})
	})
}

func hasText(value []byte, text string) bool { return string(value) == text }

// startWithOldKey starts three owners of a key whose clock has the given number of names.
func startWithOldKey(w *sim.World, names int) (nodes []*quorum.Siblings) {
	owners := []string{"n0", "n1", "n2"}
	members := started(ring.New(ring.Config{VirtualNodes: 16}, ringNodes(owners)...))
	record := oldRecord(names)
	for _, name := range owners {
		storage := quorum.NewMemory()
		if err := storage.Put("key", record); err != nil {
			panic(err)
		}
		nodes = append(nodes, started(quorum.StartSiblings(quorum.Config{Transport: w.Join(name), Ring: members, Storage: storage, W: 1})))
	}
	for _, node := range nodes {
		if err := node.Ready(w.T().Context()); err != nil {
			w.T().Error(err)
		}
	}
	return nodes
}

// oldRecord returns a record as that many restarts of its owners leave it.
func oldRecord(names int) quorum.Record {
	var entries []string
	for i := range names {
		entries = append(entries, fmt.Sprintf(`"%011d":1`, i))
	}
	var clock vclock.Clock
	if err := clock.UnmarshalJSON([]byte("{" + strings.Join(entries, ",") + "}")); err != nil {
		panic(err)
	}
	var set vclock.Siblings[[]byte]
	set.Put(fmt.Sprintf("%011d", 0), clock, []byte("old"))
	return quorum.Record{Version: quorum.Version{Time: time.Now().UnixNano()}, Value: started(set.MarshalBinary())}
}
