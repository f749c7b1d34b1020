package metrics

import (
	"context"
	"time"

	"github.com/parley-go/parley/internal/ops/diagnose"
)

// askTimeout is how long a scrape waits for the members of a Raft group, or for a check. With it, a group
// with the default election timeout gets as much time as for the page of package admin.
const askTimeout = 3 * time.Second

// maxProblemMembers limits the series of one problem.
const maxProblemMembers = 20

// problems writes the problems of a source, which are those that package admin shows.
func (s sink) problems(problems []diagnose.Problem) {
	type series struct {
		kind   diagnose.Kind
		member string
	}
	all := map[series]bool{}
	for _, p := range problems {
		if len(p.Nodes) == 0 {
			all[series{p.Kind, ""}] = true
		}
		for _, member := range p.Nodes[:min(len(p.Nodes), maxProblemMembers)] {
			all[series{p.Kind, member}] = true
		}
	}
	for p := range all {
		m := s.with("source", s.source).with("kind", string(p.kind)).with("severity", string(p.kind.Severity()))
		if p.member != "" {
			m = m.with("member", p.member)
		}
		m.gauge("problem", "1 for each problem that the status shows. The series ends with the problem.", 1)
	}
}

func writeCheck(m sink, check func(context.Context) error) {
	ctx, cancel := context.WithTimeout(context.Background(), askTimeout)
	defer cancel()
	m.problems(diagnose.Check(check(ctx)))
}
