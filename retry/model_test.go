package retry_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/retry"
)

// A step is what the service does with one call.
type step struct {
	takes time.Duration
	kind  kind
	after time.Duration // for hasRetryAfter
}

type kind int

const (
	succeeds kind = iota
	fails
	notRetryable  // Policy.Retryable returns false, if it is set
	permanent     // marked by retry.Permanent
	hasRetryAfter // marked by retry.After
)

var errNotRetryable = errors.New("never")

func (s step) error() error {
	return []error{nil, errDown, errNotRetryable, retry.Permanent(errDown), retry.After(errDown, s.after)}[s.kind]
}

// history is what the caller and the service can observe.
type history struct {
	Calls []time.Duration // when each call began
	End   time.Duration
	Err   string
}

// A scenario is a policy, a deadline and the behaviour of a service.
type scenario struct {
	policy   retry.Policy
	deadline time.Duration // 0: none
	steps    []step
}

// randomScenario returns a scenario in which no two events happen at the same time, so
// that their order is certain.
func randomScenario(random *rand.Rand) scenario {
	pick := func(list ...time.Duration) time.Duration { return list[random.IntN(len(list))] * time.Microsecond }
	s := scenario{
		policy: retry.Policy{
			Attempts:       random.IntN(6),
			Backoff:        retry.Constant(pick(0, 31, 1_000_037, 7_000_041)),
			MaxElapsed:     pick(0, 0, 1_000_211, 10_000_223),
			AttemptTimeout: pick(0, 0, 2_002_029),
			MaxRetryAfter:  pick(0, 0, 5_000_000),
		},
		deadline: pick(0, 0, 407, 1_000_419, 9_000_431),
	}
	if random.IntN(3) == 0 {
		s.policy.Retryable = func(err error) bool { return !errors.Is(err, errNotRetryable) }
	}
	for range 6 {
		s.steps = append(s.steps, step{
			takes: pick(0, 0, 1, 1_000_003, 4_000_007),
			kind:  []kind{succeeds, fails, fails, fails, notRetryable, permanent, hasRetryAfter, hasRetryAfter}[random.IntN(8)],
			after: pick(0, 3_000_011, 60_000_000, 3600_000_000),
		})
	}
	return s
}

// run runs the scenario with Do or doWithAttempts.
func (s scenario) run(t *testing.T, do func(context.Context, retry.Policy, func(context.Context) (int, error)) (int, error)) history {
	ctx, begin := t.Context(), time.Now()
	if s.deadline > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, s.deadline)
		defer cancel()
	}
	var h history
	_, err := do(ctx, s.policy, func(ctx context.Context) (int, error) {
		step := s.steps[len(h.Calls)]
		h.Calls = append(h.Calls, since(begin))
		select {
		case <-time.After(step.takes):
			return 0, step.error()
		case <-ctx.Done():
			return 0, fmt.Errorf("interrupted: %w", ctx.Err())
		}
	})
	h.End, h.Err = since(begin), fmt.Sprint(err)
	return h
}

// expected computes what must happen, without contexts, timers or wrapped errors.
func (s scenario) expected() (h history) {
	var now time.Duration
	for i, step := range s.steps {
		h.Calls = append(h.Calls, now)
		takes, text := step.takes, "service is down"
		if step.kind == notRetryable {
			text = "never"
		}
		for _, limit := range []time.Duration{s.policy.AttemptTimeout, max(s.deadline-now, 0)} {
			if limit > 0 && limit < takes {
				takes, step.kind, text = limit, fails, "interrupted: context deadline exceeded"
			}
		}
		now += takes
		if text, ended := s.result(i, now, step, text); ended {
			h.End, h.Err = now, text
			return h
		}
		now += s.wait(step)
	}
	return h
}

func (s scenario) wait(step step) time.Duration {
	if step.kind == hasRetryAfter {
		return step.after
	}
	return time.Duration(s.policy.Backoff.(retry.Constant))
}

// result returns the error of Do if attempt i, which ended now, was the last one.
func (s scenario) result(i int, now time.Duration, step step, text string) (string, bool) {
	wait := s.wait(step)
	causes := []struct {
		applies bool
		cause   string
	}{
		{s.deadline > 0 && now >= s.deadline, "context deadline exceeded"},
		{step.kind == notRetryable && s.policy.Retryable != nil, ""},
		{i+1 == 3 && s.policy.Attempts == 0 && now < s.policy.MaxElapsed, "no attempts left (raise Policy.Attempts to use all of MaxElapsed)"},
		{i+1 == cmp.Or(s.policy.Attempts, 3), "no attempts left"},
		{step.kind == hasRetryAfter && wait > cmp.Or(s.policy.MaxRetryAfter, 5*time.Minute), "the service asked for too long a wait"},
		{s.deadline > 0 && wait > 0 && now+wait >= s.deadline, "context deadline exceeded"},
		{s.policy.MaxElapsed > 0 && now+wait > s.policy.MaxElapsed, "no time left for another attempt"},
	}
	switch step.kind {
	case succeeds:
		return "<nil>", true
	case permanent:
		return text, true
	}
	for _, c := range causes {
		switch {
		case c.applies && c.cause == "":
			return text, true
		case c.applies && i == 0:
			return "retry: gave up after 1 attempt: " + c.cause + ": " + text, true
		case c.applies:
			return fmt.Sprintf("retry: gave up after %d attempts: %s: %s", i+1, c.cause, text), true
		}
	}
	return "", false
}

func TestDoAgreesWithModel(t *testing.T) {
	const runs = 500
	seen := map[string]int{}
	for seed := range uint64(runs) {
		s := randomScenario(rand.New(rand.NewPCG(seed, 0)))
		want := s.expected()
		_, outcome, _ := strings.Cut(want.Err, "attempt") // without the number of attempts
		seen[strings.TrimPrefix(outcome, "s")]++
		synctest.Test(t, func(t *testing.T) {
			require.Equal(t, want, s.run(t, retry.Do[int]), "Do, seed %d: %+v", seed, s)
			require.Equal(t, want, s.run(t, doWithAttempts[int]), "Attempts, seed %d: %+v", seed, s)
		})
	}
	require.GreaterOrEqual(t, len(seen), 10, "too few different results: %v", seen)
}
