package diagnose

import (
	"iter"
	"slices"
	"time"

	"github.com/parley-go/parley/breaker"
	"github.com/parley-go/parley/internal/ops/adminapi"
	"github.com/parley-go/parley/lb"
)

// This file has the problems of calls to other services.

// Only a call can close a breaker or end an ejection, and a server that has been replaced never gets one.
// So these problems end if no further call comes.
const (
	// maxIdle is well below the wait of the alert ParleyCallsFail, so that a short fault fires no alert in a
	// client that goes idle. It is above the five minutes between the calls of many periodic jobs.
	maxIdle = 6 * time.Minute
	// maxIdleInPanicMode is the same for ParleyNoBackends, if ejections alone have caused that mode.
	maxIdleInPanicMode = time.Minute
)

// Breaker returns the problems of a breaker.
func Breaker(s breaker.Stats) []Problem {
	var text string
	switch {
	case s.Mode == breaker.ForceOpen:
		text = "the breaker is forced open, and rejects all calls"
	case s.IdleFor >= maxIdle:
		return nil
	case s.State != breaker.Closed && s.Mode == breaker.MetricsOnly:
		text = "calls fail, and the breaker would reject them if this were no dry run"
	case s.State == breaker.Open:
		text = "calls have failed, so the breaker rejects them for another " + adminapi.Age(s.RetryAfter)
	case s.State == breaker.HalfOpen:
		text = "calls have failed, and the breaker lets a few through to test the service"
	default:
		return nil
	}
	return []Problem{{Kind: BreakerOpen, Text: text}}
}

// HasProblem reports whether a breaker has a problem.
func HasProblem(b *breaker.Breaker) bool { return len(Breaker(b.Stats())) > 0 }

// KeyedBreaker returns the problems of a breaker.Keyed, given the keys whose breakers have a problem.
func KeyedBreaker(open []string) []Problem {
	if len(open) == 0 {
		return nil
	}
	keys := adminapi.Names(slices.Sorted(slices.Values(open)))
	return []Problem{{Kind: BreakerOpen, Text: "calls have failed, so the breakers are open for " + keys}}
}

// Balancer returns the problems of a balancer.
func Balancer(s lb.Stats, backends iter.Seq[lb.Status]) (problems []Problem) {
	names := map[lb.State][]string{}
	var idle time.Duration // of the ejections that s counts, although the next call may end them
	for b := range backends {
		if b.State == lb.Ejected {
			idle = max(idle, b.IdleFor)
		} else if b.IdleFor > 0 {
			b.State = lb.Ejected // it waits for its probe, and the problem must not come and go with each pause
		}
		if b.IdleFor < maxIdle {
			names[b.State] = append(names[b.State], b.Name)
		}
	}
	switch {
	case idle >= maxIdle, idle >= maxIdleInPanicMode && len(names[lb.Unhealthy]) == 0:
	case s.InUse == 0:
		problems = append(problems, Problem{Kind: NoBackends, Text: "no backend can get calls"})
	case s.PanicMode:
		problems = append(problems, Problem{Kind: NoBackends, Text: "so few backends are available that unhealthy ones get calls too"})
	}
	if list := names[lb.Unhealthy]; len(list) > 0 {
		problems = append(problems, Problem{Kind: BackendsUnhealthy, Text: "backends that fail their health checks: " + adminapi.Names(list)})
	}
	if list := names[lb.Ejected]; len(list) > 0 {
		// With Nodes, an alert waits for each backend, so the ejections of a long rollout do not add up.
		problems = append(problems, Problem{Kind: BackendsUnhealthy, Nodes: list, Text: "backends that are ejected after failed calls: " + adminapi.Names(list)})
	}
	return problems
}

// Watcher returns the problems of an lb.Watcher, given the results of its method Last.
func Watcher(success time.Time, err error) []Problem {
	if err == nil {
		return nil
	}
	p := Problem{Kind: DiscoveryFailed, Text: "the backends are those of an earlier lookup, because lookups fail", Advice: "repair DNS, or the resolver"}
	if success.IsZero() {
		p.Text = "no lookup has found backends yet"
	}
	return []Problem{p.withError(err)}
}

// Ring returns the problems of a ring with a number of nodes.
func Ring(nodes int) []Problem {
	if nodes > 0 {
		return nil
	}
	return []Problem{{Kind: NoBackends, Text: "the ring has no nodes"}}
}

// Check returns the problems of a condition of the service, which has returned err.
func Check(err error) []Problem {
	if err == nil {
		return nil
	}
	return []Problem{{Kind: CheckFailed, Text: err.Error(), NotReady: true}}
}

// Unready returns the problem of a part whose readiness probe fails.
func Unready(why string) Problem {
	return Problem{Kind: NotReady, Text: "this node is not ready: " + why}
}

// Unknown returns the problem of a part that has not said how it is.
func Unknown(why string) Problem { return Problem{Kind: StatusUnknown, Text: why} }
