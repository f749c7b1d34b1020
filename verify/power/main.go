//go:build linux

package main

import (
	"errors"
	"flag"
	"fmt"
	"log"
	"os"
	"regexp"
	"runtime/debug"
	"slices"
	"time"

	"github.com/parley-go/parley/verify/power/internal/guest"
)

// jobTimeout is measured by the clock of the guest, which does not depend on the speed of the host.
const jobTimeout = 30 * time.Minute

var (
	seed    = flag.Uint64("seed", 1, "the seed of the faults and the cuts")
	only    = flag.String("only", "", "a regular expression that selects jobs by their names")
	maxCuts = flag.Uint("cuts", 0, "the number of cuts for each job, instead of its own")

	processOf  = flag.String("process-of", "", "run as one process of the job with this name")
	faultySync = flag.Int("faulty-sync", 0, "the number of the sync at which that process gets its fault")
)

func main() {
	log.SetFlags(0)
	flag.Parse()
	machine, err := guest.Open()
	if err != nil {
		log.Fatal(err)
	}
	if *processOf != "" {
		err = runProcess(machine, *processOf, *faultySync)
	} else {
		err = runJobs(machine)
	}
	if err != nil {
		log.Fatal(err)
	}
}

func runJobs(machine *guest.Machine) error {
	selected, err := selectJobs(*only)
	if err != nil {
		return err
	}
	var cuts, controls int
	var failures []error
	for i, j := range selected {
		log.Printf("job %d of %d: %s", i+1, len(selected), j.name())
		found, err := runJob(machine, j)
		if err != nil { // the devices may still be in use, so no other job can run
			return errors.Join(append(failures, j.failure(err))...)
		}
		if err := found.verdict(j); err != nil {
			log.Printf("  FAIL %s", found)
			failures = append(failures, j.failure(err))
		} else {
			log.Printf("  ok %s", found)
		}
		if j.isControl() {
			controls++
		} else {
			cuts += found.cuts
		}
	}
	log.Printf("seed %d: %d cuts in %d jobs, and %d controls", *seed, cuts, len(selected)-controls, controls)
	return errors.Join(failures...)
}

func selectJobs(pattern string) ([]job, error) {
	wanted, err := regexp.Compile(pattern)
	if err != nil {
		return nil, fmt.Errorf("selecting jobs: %w", err)
	}
	selected := slices.DeleteFunc(slices.Clone(jobs), func(j job) bool { return !wanted.MatchString(j.name()) })
	if len(selected) == 0 {
		return nil, fmt.Errorf("no job matches %q: the names have the form %s", pattern, jobs[0].name())
	}
	return selected, nil
}

func runJob(machine *guest.Machine, j job) (result, error) {
	watchdog := time.AfterFunc(jobTimeout, func() {
		debug.SetTraceback("all")
		panic(j.failure(os.ErrDeadlineExceeded))
	})
	defer watchdog.Stop()

	if *maxCuts > 0 {
		j.cuts = int(*maxCuts)
	}
	if err := machine.Format(j.fs); err != nil {
		return result{}, err
	}
	random := j.newRandom(*seed)
	events, err := record(machine, j, random)
	if err != nil {
		return result{}, err
	}
	return replay(machine, j, events, random)
}

// failure adds the name of the job to an error, and the command that repeats the job.
func (j job) failure(err error) error {
	settings := fmt.Sprintf("POWER_SEED=%d ONLY='^%s$'", *seed, j.name())
	if *maxCuts > 0 {
		settings += fmt.Sprintf(" POWER_CUTS=%d", *maxCuts)
	}
	return fmt.Errorf("FAIL %s: %w\n  to repeat it, run: %s .ci/run power", j.name(), err, settings)
}
