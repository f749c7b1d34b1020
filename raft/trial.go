package raft

import "time"

// The times of a trialSchedule, in election timeouts.
const (
	trialDelay    = 5 // from the begin of the fault
	minTrialPause = 30
	maxTrialPause = 960
)

// A trialSchedule says when a late leader hands over. The leader cannot know whether another voter has a
// better link, so the pause doubles after each trial. replica.mu guards all fields.
type trialSchedule struct {
	failing   bool // in the last sample
	since     time.Duration
	pause     time.Duration // after the last trial
	notBefore time.Duration
}

// observe takes a sample, and reports whether a trial begins now.
func (s *trialSchedule) observe(now, election time.Duration, failing bool) (begin bool) {
	if failing != s.failing {
		s.failing, s.since = failing, now
	}
	if !failing || now-s.since < trialDelay*election || now < s.notBefore {
		return false
	}
	if now-s.notBefore > maxTrialPause*election {
		s.pause = 0 // this is a new fault
	}
	s.pause = min(max(2*s.pause, minTrialPause*election), maxTrialPause*election)
	s.notBefore = now + s.pause
	return true
}
