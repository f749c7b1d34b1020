package diagnose

import "sync/atomic"

// A Partial keeps the problems that a running check has found so far. If the check then hangs, for
// example on a stalled disk, they show the cause. The zero value is empty, and is safe for concurrent use.
type Partial struct{ problems atomic.Pointer[[]Problem] }

// Set replaces the problems.
func (p *Partial) Set(problems []Problem) { p.problems.Store(&problems) }

// Problems returns what was set last.
func (p *Partial) Problems() []Problem {
	if problems := p.problems.Load(); problems != nil {
		return *problems
	}
	return nil
}
