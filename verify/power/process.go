//go:build linux

package main

import (
	"errors"
	"fmt"
	"log"
	"os"
	"slices"
	"sync/atomic"

	"github.com/parley-go/parley/verify/power/internal/guest"
	"github.com/parley-go/parley/verify/power/internal/workload"
)

// dataDir is several levels deep, because the store has to make its new directories durable, too.
const dataDir = guest.MountPoint + "/var/lib/node"

// exitAfterFault is the exit code of a process that has got its fault.
const exitAfterFault = 3

// A process opens a store once, and does the steps of its job.
type process struct {
	machine    *guest.Machine
	job        job
	faultySync int // counts from 1; 0 is none
	diskFailed atomic.Bool
}

func runProcess(machine *guest.Machine, jobName string, faultySync int) error {
	i := slices.IndexFunc(jobs, func(j job) bool { return j.name() == jobName })
	if i < 0 {
		return fmt.Errorf("there is no job %q", jobName)
	}
	p := &process{machine: machine, job: jobs[i], faultySync: faultySync}
	if err := p.interceptSyncs(); err != nil {
		return err
	}
	err := p.doSteps()
	// After an I/O error, a store may fail, but must not return wrong data.
	if p.diskFailed.Load() && !errors.Is(err, workload.ErrWrong) {
		os.Exit(exitAfterFault)
	}
	return err
}

func (p *process) interceptSyncs() error {
	switch {
	case p.job.isControl():
		return skipSyncs()
	case p.faultySync == 0:
		return nil
	case p.job.fault == kill:
		return beforeEachSync(p.exitAtFaultySync)
	default:
		return beforeEachSync(p.failFaultySync)
	}
}

// exitAtFaultySync has the effect of SIGKILL: the sync never runs, and nothing is closed.
func (p *process) exitAtFaultySync(n int) error {
	if n == p.faultySync {
		os.Exit(exitAfterFault)
	}
	return nil
}

func (p *process) failFaultySync(n int) error {
	switch n {
	case p.faultySync:
		p.diskFailed.Store(true)
		return p.machine.FailWrites()
	case p.faultySync + 1:
		return p.machine.AllowWrites()
	}
	return nil
}

func (p *process) doSteps() error {
	store, err := p.job.workload.Open(dataDir, p.acknowledge)
	if err != nil {
		return err
	}
	for i := range p.job.steps {
		if err := store.Step(); err != nil {
			return fmt.Errorf("step %d: %w", i+1, err)
		}
	}
	return store.Close()
}

func (p *process) acknowledge(counter string, value int) {
	if err := p.machine.Acknowledge(counter, value); err != nil {
		log.Fatal(err)
	}
}
