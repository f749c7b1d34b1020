package servertest

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"
)

// A journal has the actions of a run in words, and the first broken rule. It is safe for concurrent
// use.
type journal struct {
	seed    uint64
	elapsed func() time.Duration

	mu      sync.Mutex
	actions []string
	broken  rule     // empty if none is
	omitted []string // what the run has not checked, and why
}

// notef adds an action, unless a rule is broken already.
func (j *journal) notef(format string, args ...any) {
	j.mu.Lock()
	defer j.mu.Unlock()
	if j.broken == "" {
		j.actions = append(j.actions, j.line(format, args))
	}
}

// failf records that a rule is broken, and what was seen. It ignores later calls, because those
// are mostly consequences.
func (j *journal) failf(broken rule, format string, args ...any) {
	j.mu.Lock()
	defer j.mu.Unlock()
	if j.broken == "" {
		j.actions = append(j.actions, j.line(format, args))
		j.broken = broken
	}
}

// omit records once that the run leaves out a check.
func (j *journal) omit(what string) {
	j.mu.Lock()
	defer j.mu.Unlock()
	if !slices.Contains(j.omitted, what) {
		j.omitted = append(j.omitted, what)
	}
}

func (j *journal) omissions() []string {
	j.mu.Lock()
	defer j.mu.Unlock()
	return slices.Clone(j.omitted)
}

func (j *journal) line(format string, args []any) string {
	text := strings.ReplaceAll(fmt.Sprintf(format, args...), "\n", "\n            ")
	return fmt.Sprintf("%7.1fs  %s", j.elapsed().Seconds(), text)
}

func (j *journal) failed() bool {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.broken != ""
}

// failure returns the seed, the broken rule and the actions. It is empty if no rule is broken.
func (j *journal) failure() string {
	j.mu.Lock()
	defer j.mu.Unlock()
	if j.broken == "" {
		return ""
	}
	return fmt.Sprintf("servertest: seed %d breaks %s\n%s", j.seed, j.broken, strings.Join(j.actions, "\n"))
}

// report fails the test if a rule is broken. It also logs the actions if the test has failed for
// another reason, and always the checks that the run has left out.
func (j *journal) report(t *testing.T) {
	t.Helper()
	for _, what := range j.omissions() {
		t.Log("servertest: " + what)
	}
	if failure := j.failure(); failure != "" {
		t.Error(failure)
	} else if t.Failed() {
		t.Logf("servertest: the actions of seed %d:\n%s", j.seed, strings.Join(j.actions, "\n"))
	}
}
