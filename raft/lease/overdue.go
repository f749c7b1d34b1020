package lease

import (
	"cmp"
	"slices"
	"sync"
	"time"
)

// An OverdueJob is a call of Every whose slot has been due for twice the TTL, and has not finished.
// If a node runs the slot, the limit is the period, if that is longer.
type OverdueJob struct {
	Name   string
	Period time.Duration
	// Late is the time since the slot became due.
	Late time.Duration
	// Holder is the node that holds the lease of the job. It is empty if the lease is free, and
	// after Connect.
	Holder string
	// Reason tells an operator why the slot has not finished.
	Reason string
}

// A FailingJob is a call of Every whose job has returned an error or panicked in this process. It is listed
// until any process finishes a later slot. The group does not store failures, so no other process lists it.
type FailingJob struct {
	Name string
	Slot time.Time
	// Reason is the text of the error or of the panic. As in the log, it is cut after 1,024 characters.
	Reason string
}

// A schedule is the progress of one call of Every. All times are monotonic.
type schedule struct {
	name   string
	period time.Duration

	mu       sync.Mutex    // guards the fields below
	due      time.Duration // when the next slot should run
	ttl      time.Duration // of the group
	finished int64         // the latest finished slot that the group has reported
	obstacle string        // what the call waits for; empty for the holder of the lease
	failure  *FailingJob   // nil unless the latest slot has failed in this process
}

func (s *schedule) setFailure(failure *FailingJob) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.failure = failure
}

// waitFor notes what keeps the slot from running.
func (s *schedule) waitFor(obstacle string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.obstacle = obstacle
}

// expect notes that the job is up to date, and when its next slot is due.
func (s *schedule) expect(due time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.due = due
}

// learn takes a report of the group, and returns whether it has another finished slot than the last.
func (s *schedule) learn(a *report) (changed bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	changed = a.slot != s.finished
	s.ttl, s.finished = a.ttl, a.slot
	return changed
}

// overdue describes the job if it is overdue. Reason is empty if the call waits for the holder.
func (s *schedule) overdue(now time.Duration) (job OverdueJob, ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	limit := 2 * s.ttl // a crashed holder is replaced within one TTL
	if s.obstacle == "" {
		limit = max(limit, s.period)
	}
	job = OverdueJob{Name: s.name, Period: s.period, Late: now - s.due, Reason: s.obstacle}
	return job, job.Late > limit
}

// schedules has the running calls of Every of a process.
type schedules struct {
	mu  sync.Mutex
	all []*schedule // guarded by mu
}

func (all *schedules) add(s *schedule) {
	all.mu.Lock()
	defer all.mu.Unlock()
	all.all = append(all.all, s)
}

func (all *schedules) remove(s *schedule) {
	all.mu.Lock()
	defer all.mu.Unlock()
	all.all = slices.DeleteFunc(all.all, func(other *schedule) bool { return other == s })
}

func (all *schedules) overdue(now time.Duration) (jobs []OverdueJob) {
	all.mu.Lock()
	defer all.mu.Unlock()
	for _, s := range all.all {
		if job, ok := s.overdue(now); ok {
			jobs = append(jobs, job)
		}
	}
	slices.SortStableFunc(jobs, func(a, b OverdueJob) int { return cmp.Compare(a.Name, b.Name) })
	return jobs
}

func (all *schedules) failing() (jobs []FailingJob) {
	all.mu.Lock()
	defer all.mu.Unlock()
	for _, s := range all.all {
		s.mu.Lock()
		if s.failure != nil {
			jobs = append(jobs, *s.failure)
		}
		s.mu.Unlock()
	}
	slices.SortStableFunc(jobs, func(a, b FailingJob) int { return cmp.Compare(a.Name, b.Name) })
	return jobs
}
