//go:build linux

package main

import (
	"errors"
	"fmt"
	"log"
	"math/rand/v2"
	"os"
	"os/exec"
	"strconv"

	"github.com/parley-go/parley/verify/power/internal/blocklog"
	"github.com/parley-go/parley/verify/power/internal/guest"
)

// record runs the processes of a job, and returns what they have written and acknowledged.
func record(machine *guest.Machine, j job, random *rand.Rand) ([]blocklog.Event, error) {
	if err := machine.StartRecording(); err != nil {
		return nil, err
	}
	hasFaults := j.fault == kill || j.fault == ioError
	faults := 0
	for n := 1; n <= j.processes; n++ {
		faultySync := 0
		if hasFaults && n < j.processes {
			// The range grows, so that the first faults hit the creation of the store.
			faultySync = 1 + random.IntN(min(6*n, 3*j.steps))
		}
		hit, err := spawnProcess(j, faultySync)
		if err != nil {
			return nil, fmt.Errorf("process %d: %w", n, err)
		}
		if hit {
			faults++
		}
		if hit && j.fault == ioError {
			if err := machine.RecoverFromErrors(); err != nil {
				return nil, err
			}
		}
	}
	if hasFaults {
		log.Printf("  %d of %d processes got the fault", faults, j.processes)
		if faults == 0 {
			return nil, errors.New("no process got the fault")
		}
	}
	return machine.StopRecording()
}

// spawnProcess runs one process of a job to its end, and reports whether the process got its fault.
func spawnProcess(j job, faultySync int) (hit bool, err error) {
	process := exec.Command(os.Args[0], "-process-of", j.name(), "-faulty-sync", strconv.Itoa(faultySync))
	// A signal for preemption would restart a sync that is being held, which would then count twice.
	process.Env = append(os.Environ(), "GODEBUG=asyncpreemptoff=1")
	output, err := process.CombinedOutput()
	if process.ProcessState.ExitCode() == exitAfterFault {
		return true, nil
	}
	if err != nil {
		return false, fmt.Errorf("%w: %s", err, output)
	}
	return false, nil
}
