package servertest

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

// onMembers calls f for all running members at about the same time, and waits for the calls.
func (c *cluster) onMembers(f func(h *host, p *process)) {
	var calls sync.WaitGroup
	for _, h := range c.members() {
		if p := h.process(); p != nil {
			time.Sleep(1013 * time.Nanosecond) // calls at one instant would make the run depend on the scheduler
			calls.Go(func() { f(h, p) })
		}
	}
	calls.Wait()
}

// writes reports whether any member acknowledges a write now.
func (c *cluster) writes() bool {
	var acknowledged atomic.Bool
	c.onMembers(func(_ *host, p *process) {
		if p.call(3*time.Second, c.load.write) == nil {
			acknowledged.Store(true)
		}
	})
	return acknowledged.Load()
}

func (c *cluster) allReady() bool {
	return !slices.ContainsFunc(c.members(), func(h *host) bool { return !h.process().ready() })
}

func (c *cluster) becomesReady(h *host, limit time.Duration) bool {
	return c.within(limit, func() bool { return h.process().ready() })
}

// A survey is what the members say about themselves at one time.
type survey struct {
	calm       []*host // are ready, and have no problem in their status
	complaints []complaint
	lines      []string // for people
}

func (c *cluster) survey() (s survey) {
	var mu sync.Mutex
	complaints := map[*host][]complaint{}
	c.onMembers(func(h *host, p *process) {
		list := p.complaints()
		mu.Lock()
		defer mu.Unlock()
		complaints[h] = list
	})
	for _, h := range c.members() {
		list, running := complaints[h]
		switch {
		case !running:
			s.lines = append(s.lines, h.name+" does not run")
		case len(list) == 0:
			s.calm = append(s.calm, h)
			s.lines = append(s.lines, h.name+" has no problems")
		}
		if err := h.supervisor.exit(); err != nil {
			list = append(list, complaint{text: "it has exited: " + err.Error()})
		}
		for _, said := range list {
			said.node = h.name
			s.complaints = append(s.complaints, said)
			s.lines = append(s.lines, h.name+" says: "+said.text)
		}
	}
	return s
}

func (s survey) String() string { return strings.Join(s.lines, "\n") }

// failf records a broken rule, and what the members say now.
func (c *cluster) failf(broken rule, format string, args ...any) {
	if !c.log.failed() {
		c.log.failf(broken, "%s\n%v", fmt.Sprintf(format, args...), c.survey())
	}
}
