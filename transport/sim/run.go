package sim

import (
	"fmt"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// shutdownTime is the virtual time that goroutines have to end after the last transport
// was closed. The clock of a synctest bubble stops when its test returns.
const shutdownTime = time.Minute

// Run calls f with a new World: a simulated network in a testing/synctest bubble, where
// time is virtual. After f has returned, Run closes all transports and waits for all
// goroutines that f started. A goroutine that has not ended after a minute of virtual
// time fails the test as a deadlock. If the test fails, its log has the seed, the last
// events and the command that repeats the run.
//
// In f, use w.T() in place of t, and w.Wait in place of synctest.Wait.
//
// One World runs at a time in a process. Parallel tests that call Run take turns.
func Run(t *testing.T, config Config, f func(w *World)) {
	t.Helper()
	config, err := config.withDefaults()
	if err != nil {
		t.Fatal(err)
	}
	process.turn.Lock()
	defer process.turn.Unlock()
	prepareProcess()
	defer restoreProcess()
	watchdog := startWatchdog()
	defer watchdog.stop()

	synctest.Test(t, func(t *testing.T) {
		watchdog.bubble.Store(currentBubble())
		time.Sleep(time.Until(config.Start))
		w, err := newWorld(t, config, &watchdog.steps)
		if err != nil {
			t.Fatal(err)
		}
		process.world.Store(w)
		go w.runEvents()
		t.Cleanup(w.shutDown) // runs after the cleanups of f
		f(w)
	})
}

// shutDown ends the World at the end of its test.
func (w *World) shutDown() {
	w.checkNames()
	if w.t.Failed() {
		w.runAction("", w.logFailure)
	}
	for _, t := range w.runningNodes() {
		_ = t.Close() // always nil
	}
	w.mu.Lock()
	w.ending = true
	w.mu.Unlock()
	w.wakeEventLoop()
	<-w.done
	time.Sleep(shutdownTime)
}

// checkNames fails the test if it has named a node that never joined, because then a fault
// had no effect.
func (w *World) checkNames() {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, h := range w.hosts {
		if !h.joined {
			w.t.Errorf("sim: the test has called %q, but no node %q has joined", h.firstMention, h.name)
		}
	}
}

// reportPanic prints the seed if a handler panics. The panic ends the process before the
// test could log it.
func (w *World) reportPanic() {
	if v := recover(); v != nil {
		fmt.Fprintf(os.Stderr, "sim: a handler panicked with seed %d. To repeat it, run\n\t%s\n",
			w.config.Seed, replayCommand(w.t.Name(), w.config.Seed))
		panic(v)
	}
}

// logFailure logs what is needed to understand and to repeat a failure.
func (w *World) logFailure() {
	again := ""
	if name := w.t.Name(); !strings.HasSuffix(name, fmt.Sprintf("/seed=%d", w.config.Seed)) { // else Seeds logs it
		again = ". To repeat it, run\n\t" + replayCommand(name, w.config.Seed)
	}
	w.t.Logf("sim: the last events before the test failed:\n%s", w.trace.String())
	w.t.Logf("sim: seed %d, hash %016x%s", w.config.Seed, w.trace.digest.Sum64(), again)
}
