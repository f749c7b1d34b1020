package quorum_test

import (
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/quorum"
	"github.com/parley-go/parley/transport/sim"
)

// The operator changes one node at a time, as the manual says, so every result must be right. The
// history is long enough for nodes to forget downtimes that backups remember.
func TestSimulationMaintenance(t *testing.T) {
	sim.Seeds(t, 1, func(t *testing.T, seed uint64) {
		faults := sim.Faults{Delay: sim.Exponential(500*time.Microsecond, 2*time.Millisecond)}
		sim.Run(t, sim.Config{Seed: seed, Faults: faults}, func(w *sim.World) {
			random := w.Rand("operator")
			config := quorum.Config{
				Timeout: 100 * time.Millisecond, RepairInterval: 250 * time.Millisecond, MaxSkew: time.Millisecond,
				TombstoneLifetime: 400 * time.Millisecond << random.IntN(4),
			}
			o := &operator{
				world: newWorld(w, config, abc...), ledger: newLedger(w.T(), false),
				random: random, backups: map[string][]*quorum.Memory{}, intact: true,
			}
			o.changing, o.indexed = o.check, o.pick(abc, random.IntN(4))
			o.startAll(abc)
			o.ready(abc...)
			o.maintain()
		})
	})
}

func (o *operator) maintain() {
	founded := time.Now()
	steps := []func(name string){o.restartRepeatedly, o.restartRepeatedly, o.giveNewDisk, o.restoreNode, o.restoreNode, o.damageRecord}
	unreliable := o.anyNode()
	for range 20 {
		o.write(1)
		for _, name := range abc {
			o.backups[name] = append(o.backups[name], o.backup(name))
		}
		o.write(1)
		name := o.anyNode()
		if o.random.IntN(2) == 0 {
			name = unreliable
		}
		steps[o.random.IntN(len(steps))](name)
		o.checkList(o.anyNode())
		o.settle()
	}
	o.checkReads()
	// A gap brings a value back only if a deleted key lies in it, which the reads seldom meet.
	for _, name := range abc {
		for _, gap := range quorum.GapsOf(o.stores[name]) {
			require.LessOrEqual(o.T(), gap.To, founded.UnixNano(), `invariant "no gap without a loss"`)
		}
	}
}

func (o *operator) restartRepeatedly(name string) {
	for range 1 + o.random.IntN(5) {
		o.logf("%s restarts", name)
		o.stop(name, false)
		o.write(o.random.IntN(3))
		o.restart(name)
		o.wait(time.Duration(o.random.Int64N(int64(2 * o.config.RepairInterval))))
	}
}

func (o *operator) giveNewDisk(name string) {
	o.logf("%s gets a new disk", name)
	o.replaceDisks([]string{name}, false, func(string) *quorum.Memory { return quorum.NewMemory() })
}

func (o *operator) restoreNode(name string) {
	o.logf("%s is restored", name)
	o.replaceDisks([]string{name}, true, func(string) *quorum.Memory {
		backup := o.takeBackup(name)
		if o.random.IntN(2) == 0 {
			o.damageAny(backup, o.random)
		}
		return backup
	})
}

// damageRecord lets a read find the damage. A start that cannot read the newest record looks like
// one from an old disk, and may cause a gap. TestSimulationRegistersAreLinearizable draws such starts.
func (o *operator) damageRecord(name string) {
	for _, k := range o.pick(slices.Sorted(maps.Keys(o.liveValues())), 1) {
		o.logf("%s is damaged on %s", k, name)
		o.damage(k, name)
		_, _ = o.stores[name].Get(o.T().Context(), k, quorum.Read{R: 1})
	}
}
