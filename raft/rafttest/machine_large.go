package rafttest

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"time"
)

// A few commands give a small state, which reaches no limit of a buffer or a counter. So one machine
// gets many more. These come in batches, and the test compares only a few of its states.
const (
	largeState  = 200_000 // bytes
	maxCommands = 512 * fewCommands
	maxTraffic  = 8 << 20 // bytes of commands and results, which the test keeps
	minGrowth   = 2       // bytes for each command; the digits of a counter add less
	batchGap    = 100 * time.Millisecond
)

// searchLarge returns the text of a failure of the long run, or "". That has too many commands to shrink.
func (v *verifier[M]) searchLarge(seed uint64, steps []step, r *rand.Rand) string {
	v.t.Helper()
	size, err := v.verifyLarge(steps, r)
	if err != nil {
		return fmt.Sprintf("rafttest: seed %d fails only in the long run, with %d commands and a snapshot of %d bytes:\n%v", seed, len(v.steps), size, err)
	}
	if size < largeState {
		v.t.Logf("rafttest: the snapshot has only %d bytes after %d commands. To test large states, let Command add new names or IDs.", size, len(v.steps))
	}
	return ""
}

// verifyLarge continues the given steps with random ones until the state is large, and compares the
// first machine with others. It returns the size of the largest state.
func (v *verifier[M]) verifyLarge(steps []step, r *rand.Rand) (size int, err error) {
	v.steps, v.results, v.states = steps, nil, map[int][]byte{}
	err = v.withMachine(0, func(m M) error { return v.grow(m, r) })
	for _, state := range v.states {
		size = max(size, len(state))
	}
	if err != nil {
		return size, err
	}
	if err := v.withMachine(0, func(m M) error { return v.replay(m, 0, fewCommands) }); err != nil {
		return size, fmt.Errorf("a second machine differs. %s\n%w", askRandom, err)
	}
	grown := len(v.steps) - fewCommands
	if err := v.withMachine(0, func(m M) error { return v.restore(m, 0, grown) }); err != nil {
		return size, fmt.Errorf("an empty machine differs once it has restored the snapshot after command %d. %s\n%w", grown, askLimit, err)
	}
	return size, nil
}

// grow doubles the number of commands of the first machine while that makes its state larger. Then it
// adds one more batch, for the machine that restores the snapshot.
func (v *verifier[M]) grow(m M, r *rand.Rand) error {
	began, grown, traffic := time.Now(), 0, 0
	for len(v.states[grown]) < largeState && grown < maxCommands && traffic <= maxTraffic {
		before := grown
		for len(v.results) < max(fewCommands, 2*before) && traffic <= maxTraffic {
			size, err := v.recordBatch(m, r, began)
			if err != nil {
				return err
			}
			traffic += size
		}
		grown = len(v.results)
		if err := v.recordState(m); err != nil {
			return err
		}
		if before > 0 && len(v.states[grown])-len(v.states[before]) < minGrowth*(grown-before) {
			break
		}
	}
	if _, err := v.recordBatch(m, r, began); err != nil {
		return err
	}
	return v.recordState(m)
}

// recordState keeps the present state of the first machine, and checks it.
func (v *verifier[M]) recordState(m M) (err error) {
	commands := len(v.results)
	if v.states[commands], err = snapshotOf(m); err != nil {
		return err
	}
	return v.check(m, commands)
}

// recordBatch applies the next commands to the first machine, and draws them if it has applied all.
// It returns the size of the commands and their results.
func (v *verifier[M]) recordBatch(m M, r *rand.Rand, began time.Time) (size int, err error) {
	from := len(v.results)
	if from == len(v.steps) {
		time.Sleep(batchGap)
		for range fewCommands {
			v.steps = append(v.steps, step{data: bytes.Clone(v.Command(r)), at: time.Since(began)})
		}
	}
	time.Sleep(v.steps[len(v.steps)-1].at - time.Since(began))
	batch, err := v.apply(m, from, len(v.steps))
	for _, c := range batch {
		v.results = append(v.results, bytes.Clone(c.Result))
		size += len(c.Data) + len(c.Result)
	}
	return size, err
}
