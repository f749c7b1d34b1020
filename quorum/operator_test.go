package quorum_test

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/quorum"
	"github.com/parley-go/parley/transport/sim"
)

const (
	stallTime  = 120 * time.Millisecond  // of a write to a stalled disk; longer than Config.Timeout
	purgeTime  = 1200 * time.Millisecond // after which a healthy cluster has usually removed a tombstone
	expiryTime = 30 * time.Millisecond
)

// An operator runs a cluster and makes mistakes, while one client writes. Many mistakes lose
// data. The library must not add to the loss.
type operator struct {
	*world
	*ledger
	random  *rand.Rand
	started []string
	backups map[string][]*quorum.Memory
	epochs  uint64
	writes  int
	// intact says that no mistake has gone beyond the guarantees, so that reads must be right.
	intact  bool
	deleted []string // keys
}

func TestSimulationOperatorMistakes(t *testing.T) {
	configs := []quorum.Config{{}, siblings(quorum.Config{W: 2}), {}, siblings(quorum.Config{W: 1})}
	sim.Seeds(t, 12, func(t *testing.T, seed uint64) {
		config := configs[seed%4]
		config.Timeout, config.RepairInterval, config.TombstoneLifetime = 100*time.Millisecond, 250*time.Millisecond, 400*time.Millisecond
		config.MaxSkew = time.Millisecond
		faults := sim.Faults{Delay: sim.Exponential(500*time.Microsecond, 2*time.Millisecond), Drop: 0.005}
		sim.Run(t, sim.Config{Seed: seed, Faults: faults}, func(w *sim.World) {
			random := w.Rand("operator")
			members := strings.Split("abcd", "")[:3+random.IntN(3)/2]
			o := &operator{
				world: newWorld(w, config, members...), ledger: newLedger(w.T(), config.Service != ""),
				random: random, backups: map[string][]*quorum.Memory{}, intact: true,
			}
			o.changing, o.indexed = o.check, [][]string{nil, {"a", "d"}, strings.Split("abcde", "")}[seed%3]
			o.startAll(members)
			o.ready(members...)
			o.run()
		})
	})
}

func (o *operator) run() {
	mistakes := []func(){
		o.startWithEmptyDisks, o.startWithOldDisks, o.restoreBackups, o.swapDisks, o.flipBits,
		o.fillDisks, o.stallDisk, o.stopNode, o.loseJoiners, o.changeTwice,
	}
	for range 3 {
		o.write(2)
		for _, name := range o.started {
			o.backups[name] = append(o.backups[name], o.backup(name))
		}
		o.write(2)
		mistakes[o.random.IntN(len(mistakes))]()
		o.checkList(o.anyNode())
		time.Sleep(time.Duration(o.random.Int64N(int64(300 * time.Millisecond))))
	}
	if o.settle() {
		o.checkReads()
		o.checkList("a")
	}
}

func (o *operator) logf(format string, args ...any) {
	o.T().Logf("%v: %s", o.Elapsed(), fmt.Sprintf(format, args...))
}

func (o *operator) startAll(names []string) {
	for _, name := range names {
		if !slices.Contains(o.started, name) {
			o.started = append(o.started, name)
			o.start(o.Join(name))
		} else if o.nodes[name] == nil {
			o.restart(name)
		}
	}
}

// pick returns n of the names, in a random order.
func (o *operator) pick(names []string, n int) []string {
	names = slices.Clone(names)
	o.random.Shuffle(len(names), func(i, j int) { names[i], names[j] = names[j], names[i] })
	return names[:min(n, len(names))]
}

func (o *operator) running() []string { return slices.Sorted(maps.Keys(o.nodes)) }
func (o *operator) anyNode() string   { return o.pick(o.running(), 1)[0] }
func (o *operator) some() []string    { return o.pick(o.running(), 1+o.random.IntN(len(o.nodes)+1)) }

func (o *operator) members(via string) (names []string) {
	for _, node := range o.nodes[via].Status().Epoch.Nodes {
		names = append(names, node.Name)
	}
	return names
}

// write writes new keys, and sometimes replaces or deletes an old one.
func (o *operator) write(n int) {
	for range n {
		o.writes++
		k, value := key(o.writes), fmt.Sprintf("<value %d>", o.writes)
		if old := o.pick(slices.Sorted(maps.Keys(o.liveValues())), 1); len(old) > 0 && o.random.IntN(3) == 0 {
			k, value = old[0], []string{value, ""}[o.random.IntN(2)]
		}
		o.setLive(k, "")
		if o.send(o.anyNode(), k, value) == nil {
			o.logf("%s=%s", k, value)
			if o.setLive(k, value); value == "" && !o.siblings {
				o.deleted = append(o.deleted, k)
			}
		}
	}
}

func (o *operator) send(via, key, value string) (err error) {
	ctx := context.Background()
	if o.siblings {
		_, seen, _ := o.carts[via].Get(ctx, key)
		if value == "" {
			return o.carts[via].Delete(ctx, key, seen)
		}
		return o.carts[via].Put(ctx, key, []byte(value), seen)
	}
	switch expires := o.writes%2 == 1; {
	case value == "" && expires: // has the effect of a deletion
		_, err = o.stores[via].PutUntil(ctx, key, []byte("<expired>"), time.Now().Add(expiryTime), quorum.Version{})
		time.Sleep(expiryTime)
	case value == "":
		_, err = o.stores[via].Delete(ctx, key, quorum.Version{})
	case expires:
		_, err = o.stores[via].PutUntil(ctx, key, []byte(value), time.Now().Add(time.Hour), quorum.Version{})
	default:
		_, err = o.stores[via].Put(ctx, key, []byte(value), quorum.Version{})
	}
	return err
}

func (o *operator) read(via, key string) (string, error) {
	if o.siblings {
		values, _, err := o.carts[via].Get(context.Background(), key)
		return text(values), err
	}
	value, err := o.stores[via].Get(context.Background(), key)
	return text(value.Siblings), err
}

// replaceDisks stops some nodes, and starts them with other disks.
func (o *operator) replaceDisks(names []string, restored bool, diskFor func(name string) *quorum.Memory) {
	for _, name := range names {
		o.stop(name, false)
	}
	o.config.Restored = restored
	for _, name := range names {
		time.Sleep(time.Millisecond)
		disk := diskFor(name)
		o.swap(o.storages[name], disk)
		o.storages[name] = disk
		o.restart(name)
	}
	o.config.Restored = false
}

// useForAWhile runs some nodes with wrong disks, and then gives them their own back.
func (o *operator) useForAWhile(names []string, restored bool, diskFor func(name string) *quorum.Memory) {
	own := maps.Clone(o.storages)
	o.intact = false
	o.replaceDisks(names, restored, diskFor)
	time.Sleep(purgeTime)
	o.write(1)
	for _, name := range names {
		o.logf("%s gets its disk back", name)
		o.replaceDisks([]string{name}, false, func(string) *quorum.Memory { return own[name] })
		time.Sleep(time.Duration(o.random.Int64N(int64(150 * time.Millisecond))))
	}
}

// takeBackup returns a backup of any age. Each is used once.
func (o *operator) takeBackup(name string) *quorum.Memory {
	i := o.random.IntN(len(o.backups[name]))
	backup := o.backups[name][i]
	o.backups[name] = slices.Delete(o.backups[name], i, i+1)
	return backup
}

func (o *operator) startWithEmptyDisks() {
	names := o.some()
	o.logf("empty disks for %v", names)
	all := len(names) == len(o.nodes)
	withData := slices.DeleteFunc(slices.Clone(names), func(name string) bool { return o.storages[name].Len() == 0 })
	o.useForAWhile(names, false, func(string) *quorum.Memory { return quorum.NewMemory() })
	if !all || o.siblings { // a hint may reach either cluster
		return
	}
	written := fmt.Sprintf("<value %d>", o.writes) // to the new cluster
	for _, name := range withData {
		for e := range o.storages[name].Scan() {
			if string(e.Record.Value) == written {
				o.T().Errorf("invariant %q: the real disk of %s has %s", "clusters do not mix", name, written)
			}
		}
	}
}

func (o *operator) startWithOldDisks() {
	names, restored := o.some(), o.random.IntN(2) == 0
	o.logf("old disks for %v, Restored: %v", names, restored)
	o.useForAWhile(names, restored, o.takeBackup)
}

func (o *operator) restoreBackups() {
	names := o.some()
	time.Sleep(purgeTime)
	o.intact = o.intact && len(names) == 1 && o.settle()
	o.logf("backups for %v", names)
	o.replaceDisks(names, true, func(name string) *quorum.Memory {
		if name != names[0] && o.random.IntN(4) == 0 {
			return quorum.NewMemory()
		}
		return o.takeBackup(name)
	})
}

func (o *operator) swapDisks() {
	names := o.pick(o.running(), 2)
	o.logf("%s gets the disk of %s", names[0], names[1])
	o.stop(names[0], false)
	disk, config := o.backup(names[1]), o.config
	before := disk.Len()
	config.Transport, config.Ring, config.Storage = o.Restart(names[0], func(*sim.Transport) {}), o.ring, disk
	var err error
	if o.siblings {
		_, err = quorum.StartSiblings(config)
	} else {
		_, err = quorum.Start(config)
	}
	require.ErrorContains(o.T(), err, "belongs to node "+names[1])
	require.Equal(o.T(), before, disk.Len())
	o.Crash(names[0])
	o.restart(names[0])
}

func (o *operator) flipBits() {
	o.intact = o.intact && o.settle()
	for _, k := range o.pick(slices.Sorted(maps.Keys(o.liveValues())), 2) {
		names := slices.DeleteFunc(o.pick(o.running(), 1+o.random.IntN(2)), func(name string) bool { return o.stored(name, k) == "" })
		o.logf("%s is damaged on %v", k, names)
		o.intact = o.intact && len(names) < 2
		o.damage(k, names...)
		if o.random.IntN(2) == 0 {
			o.replaceDisks(names, false, func(name string) *quorum.Memory { return o.storages[name] })
		}
		_, _ = o.read(o.anyNode(), k)
	}
}

func (o *operator) fillDisks() {
	for _, name := range o.some() {
		o.logf("%s is full", name)
		o.failing.Store(name, []string{"Put", "Put Delete SaveState"}[o.random.IntN(2)])
	}
	o.write(3)
	o.failing.Clear()
}

func (o *operator) stallDisk() {
	name := o.anyNode()
	o.logf("%s stalls", name)
	o.faultsOf(name).writeDelay.Store(int64(stallTime))
	o.write(3)
	o.faultsOf(name).writeDelay.Store(0)
}

func (o *operator) stopNode() {
	name := o.anyNode()
	o.logf("%s stops", name)
	o.stop(name, false)
	o.write(3)
	o.restart(name)
}

// change calls Reconfigure. If that succeeds, the joining nodes must have their keys.
func (o *operator) change(via string, number uint64, members []string, limit time.Duration) error {
	before, live := o.members(via), o.liveValues()
	err := o.nodes[via].Reconfigure(o.within(limit), epoch(number, members...))
	o.logf("epoch %d with %v on %s: %v", number, members, via, err)
	if err != nil || !o.intact || o.config.W == 1 || number != o.epochs {
		return err
	}
	owners := newRing(o.T(), members...)
	for k, value := range live {
		for _, name := range owners.Owners(nil, k, 3) {
			if !slices.Contains(before, name) && !hasValue(o.storages[name], k, value) {
				o.T().Errorf("invariant %q: %s lacks %s", "Reconfigure tells the truth", name, k)
			}
		}
	}
	return nil
}

// loseJoiners adds nodes that die while they copy, and then takes the change back.
func (o *operator) loseJoiners() {
	old := o.members(o.anyNode())
	joiners := o.pick(slices.DeleteFunc(strings.Split("abcde", ""), func(name string) bool { return slices.Contains(old, name) }), 1+o.random.IntN(2))
	o.startAll(joiners)
	lifetime, full := time.Duration(o.random.Int64N(int64(100*time.Millisecond))), o.random.IntN(2) == 0
	for _, name := range joiners {
		if full {
			o.failing.Store(name, "Put")
		}
		joiner := o.nodes[name]
		time.AfterFunc(lifetime, func() { _ = joiner.Close() })
	}
	o.epochs++
	_ = o.change(old[0], o.epochs, slices.Concat(old, joiners), 400*time.Millisecond)
	time.Sleep(lifetime)
	for _, name := range joiners {
		o.stop(name, false)
	}
	o.write(1)
	o.epochs++
	_ = o.change(old[1], o.epochs, old, time.Second) // fails if two joiners have died as owners
	o.startAll(joiners)
}

func (o *operator) changeTwice() {
	o.startAll([]string{"d", "e"})
	numbers := []uint64{o.epochs + 1, o.epochs + 1 + o.random.Uint64N(2)}
	o.epochs = numbers[1]
	var calls sync.WaitGroup
	for i, via := range o.pick(o.running(), 2) {
		members := o.pick(o.running(), 3+o.random.IntN(2))
		calls.Go(func() { _ = o.change(via, numbers[i], members, 600*time.Millisecond) })
	}
	calls.Wait()
}

// settle waits until all nodes agree, and reports whether they do. Otherwise the disks must
// be from histories that cannot be joined, or a key must have no good copy, and a node must say so.
func (o *operator) settle() bool {
	var busy []quorum.Status
	for i, quiet := 0, 0; i < 100; i++ {
		time.Sleep(130 * time.Millisecond)
		busy = nil
		for _, name := range o.running() {
			s := o.nodes[name].Status()
			if (!s.Ready || s.Changing) && s.Waiting == "" {
				o.T().Errorf("invariant %q: %+v", "a node says why it waits", s)
			}
			failed := s.Err != nil && !errors.Is(s.Err, errDiskFull) // that stays until the next write
			if !s.Ready || s.Changing || failed || slices.ContainsFunc(s.Peers, func(p quorum.PeerStatus) bool { return !p.Equal }) {
				busy = append(busy, s)
			}
		}
		if quiet++; len(busy) > 0 {
			quiet = 0
		}
		if quiet == 3 {
			return true
		}
		if i >= 6 && !o.intact && needsOperator.MatchString(fmt.Sprint(busy)) {
			o.logf("the cluster needs its operator")
			return false
		}
	}
	o.T().Fatalf("invariant %q: %+v", "a node makes progress or names the cause", busy)
	return false
}

var needsOperator = regexp.MustCompile("different clusters|different Configs|no owner has a good copy")

// checkReads checks that the store returns every value that a member still has.
func (o *operator) checkReads() {
	members, live := o.members("a"), o.liveValues()
	for _, k := range slices.Sorted(maps.Keys(live)) {
		if o.intact || slices.ContainsFunc(members, func(name string) bool {
			return hasValue(o.storages[name], k, live[k]) && o.faultsOf(name).check(k) == nil
		}) {
			o.requireRead("values stay readable", k, func(got string) bool { return strings.Contains(got, live[k]) })
		}
	}
	if o.intact {
		for _, k := range o.deleted {
			o.requireRead("deleted values stay deleted", k, func(got string) bool { return got == "" })
		}
	}
}

// checkList checks the list of an intact Store, unless there are too few members for one.
func (o *operator) checkList(via string) {
	if !o.intact || o.siblings {
		return
	}
	keys, err := listAll(o.stores[via], quorum.Range{Limit: 1 + o.random.IntN(8)})
	if err != nil {
		require.ErrorIs(o.T(), err, quorum.ErrQuorum)
		return
	}
	const invariant = `invariant "a list has the keys with a value"`
	require.IsIncreasing(o.T(), keys, invariant)
	require.Subset(o.T(), keys, slices.Collect(maps.Keys(o.liveValues())), invariant)
	for _, k := range o.deleted {
		require.NotContains(o.T(), keys, k, invariant)
	}
}

// requireRead reads until the result is right. An intact Store must never return a wrong one.
func (o *operator) requireRead(invariant, key string, right func(got string) bool) {
	for try := 0; ; try++ {
		got, err := o.read("a", key)
		if err == nil && right(got) {
			return
		}
		if try == 10 || err == nil && o.intact && !o.siblings {
			o.T().Fatalf("invariant %q: %s is %q: %v", invariant, key, got, err)
		}
		time.Sleep(200 * time.Millisecond)
	}
}
