package servertest

import (
	"bytes"
	"errors"
	"fmt"
	"math/bits"
	"time"

	"github.com/parley-go/parley/internal/testkit/statecheck"
	"github.com/parley-go/parley/raft"
)

// A replica takes a sample of its state before each command while the run is young and the state is
// small. Later it takes fewer, so that their cost for each command stays about the same.
const (
	denseCommands  = 96 // three times as many with Do or Check
	denseSize      = 8 << 10
	sparseInterval = 32
	bytesPerIndex  = 256

	yields = 100 // for statecheck.StateBefore, with one processor
)

// sampleInterval returns a power of two, so that nodes with states of different sizes still meet.
func (r *replica) sampleInterval(index uint64) uint64 {
	dense := uint64(denseCommands)
	if r.isStrict() {
		dense *= 3
	}
	if index <= dense && r.stateSize <= denseSize {
		return 1
	}
	return max(sparseInterval, uint64(1)<<bits.Len(uint(r.stateSize/bytesPerIndex)))
}

func (r *replica) canSnapshot() bool {
	return !r.durable && !r.writing.Load() && !r.checker.slowSnapshots.Load() && !r.checker.log.failed()
}

// state returns a snapshot, or nil if the machine cannot give one now.
func (r *replica) state() []byte {
	if !r.canSnapshot() {
		return nil
	}
	began := time.Now()
	state, err := statecheck.State(&r.sampler)
	if time.Since(began) > 0 { // the tasks of the service may have changed the state meanwhile
		r.checker.noteSlowSnapshot()
		return nil
	}
	if err != nil {
		r.checker.log.omit("The test has left out comparisons of states, because Snapshot has failed.")
		return nil
	}
	r.stateSize = len(state)
	return append([]byte{}, state...)
}

// sampleAndApply applies a batch. If a sample is due, it checks the states around that.
func (r *replica) sampleAndApply(commands []raft.Command, batch []command) error {
	interval := r.sampleInterval(batch[0].index)
	var before []byte
	if batch[0].index%interval == 0 {
		before = r.state()
	}
	if before == nil {
		return r.apply(commands, batch)
	}
	if r.after != nil && !r.checker.compare.Same(&r.sampler, r.after, before) {
		r.reportState("on %s, the state has changed without a command, after\n%s\n%s\n%s", r.name(), r.checker.list(r.batch),
			r.checker.compare.Difference("after Apply", r.after, "later", before), statecheck.AskOutside)
	}
	if first := r.compareState(batch[0].index, before); first && r.staysAt(before) {
		return r.applyDuringSnapshot(commands, batch, before)
	}
	err := r.apply(commands, batch)
	if err == nil && interval == 1 {
		r.after = r.state()
	}
	return err
}

// staysAt reports whether a second snapshot repeats the given one. A correct service may delete expired
// items when it writes a snapshot. A strict test allows no such change, and so needs no second snapshot.
func (r *replica) staysAt(state []byte) bool {
	return r.isStrict() || statecheck.Similar(state, r.state())
}

// compareState compares the state before a command with that of the first node. It reports whether
// this replica is the first.
func (r *replica) compareState(next uint64, state []byte) (isFirst bool) {
	r.witness.node = r.name()
	if r.witness.restored && r.checker.inexactRestore.Load() != nil {
		return false
	}
	first := r.history.addState(next, state, r.witness)
	if r.checker.compare.Same(&r.sampler, first.state, state) {
		return len(first.seenBy) == 1
	}
	other := first.witness.node
	agreed := r.history.lastAgreement(other, r.name(), next)
	suspects := r.history.find(func(c command) bool { return agreed <= c.index && c.index < next })
	difference := r.checker.compare.Difference(other, first.state, r.name(), state)
	when, questions := "after\n"+r.checker.list(suspects), ask(first.witness, r.witness)
	switch again := r.state(); {
	case again != nil && !statecheck.Similar(again, state):
		questions = "Two snapshots of one state differ, too. Does Snapshot write random numbers, or compress a map that it has not sorted?"
	case len(suspects) == 0:
		when, questions = "before the first command", "Does a machine have data at its start that no snapshot brings to the other nodes?\n"+statecheck.AskOutside
	case len(suspects) > 1 || r.after == nil:
		questions += "\n" + statecheck.AskOutside
	}
	r.reportState("%s and %s have applied the same commands, and their states differ %s\n%s\n%s", other, r.name(), when, difference, questions)
	return false
}

// reportState fails only in a strict test. The snapshots of a correct service can differ for a while,
// for example if each node deletes expired items at a time of its own.
func (r *replica) reportState(format string, args ...any) {
	if r.isStrict() {
		r.failf(ruleReplicas, format, args...)
		return
	}
	r.checker.suspect(&r.checker.otherState, fmt.Sprintf(format, args...))
	r.checker.log.omit("States differ between the nodes. Without Node.Do or Node.Check, the test fails for that only if the last backups differ.")
}

// applyDuringSnapshot applies a batch between a call of Snapshot and the writing of that snapshot.
func (r *replica) applyDuringSnapshot(commands []raft.Command, batch []command, before []byte) (err error) {
	var data [][]byte
	if r.isStrict() {
		for i := range commands {
			commands[i].Data = bytes.Clone(commands[i].Data) // the log shares the original
			data = append(data, commands[i].Data)
		}
	}
	late, lateErr := statecheck.StateBefore(&r.sampler, yields, func() { err = r.apply(commands, batch) })
	if err != nil {
		return err
	}
	// The machine has left the earlier state, so it cannot show any more whether it sorts that.
	if lateErr == nil && !statecheck.Similar(before, late) {
		r.failf(ruleReplicas, "on %s, a snapshot has the changes of a later command\n%s\n%s\n%s", r.name(), r.checker.list(batch),
			r.checker.compare.Difference("written at once", before, "written later", late), statecheck.AskCopy)
	}
	if r.after = r.state(); r.after == nil || data == nil {
		return nil
	}
	changed, err := statecheck.StateWithOtherData(&r.sampler, data...)
	if errors.Is(err, errSlowSample) {
		return nil
	}
	if err != nil || !statecheck.Similar(r.after, changed) {
		r.failf(ruleReplicas, "on %s, the state changes if the memory of a command is used again\n%s\n%s\n%s", r.name(), r.checker.list(batch),
			r.checker.compare.Difference("before", r.after, "after", changed), statecheck.AskKeep)
	}
	return nil
}

// checkRestored compares the state with the snapshot that the machine has just restored. A machine
// may tidy up in Restore, for example by making an empty map for a nil one. So it fails at once only
// if the state from before Restore explains the difference.
func (r *replica) checkRestored(snapshot []byte, wasEmpty bool) {
	k := r.checker
	state := r.state()
	if state == nil {
		return
	}
	if k.compare.Same(&r.sampler, snapshot, state) {
		if wasEmpty {
			k.exactRestore.Store(true)
		}
		return
	}
	text := fmt.Sprintf("after Restore on %s, the state is not that of the snapshot\n%s\n", r.name(), k.compare.Difference("snapshot", snapshot, "state", state))
	switch {
	case wasEmpty || len(state) <= len(snapshot):
		text += statecheck.AskSkip
	case k.exactRestore.Load() && k.inexactRestore.Load() == nil:
		r.failf(ruleReplicas, "%s%s", text, statecheck.AskOld)
		return
	default:
		text += statecheck.AskOld
	}
	k.suspect(&k.inexactRestore, text)
	k.log.omit("Restore changes the bytes of a state, so the test compares the states of restored machines only at the end.")
}
