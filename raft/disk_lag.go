package raft

import "time"

// A diskLag measures how long committed entries have waited for the disk of this node, in total, since
// that disk has last saved an entry in time for its commit. Catching up does not reset it, because even a
// slow disk catches up between two bursts.
type diskLag struct {
	total    time.Duration // until observed
	observed time.Duration
	commit   uint64
	isBehind bool

	sawOverload bool // the node has refused a command since that entry; see isOverloaded
}

func (l *diskLag) observe(now time.Duration, saved, commit uint64) {
	l.total = l.at(now)
	l.observed = now
	l.isBehind = saved < commit
	if commit > l.commit && !l.isBehind {
		l.total = 0
		l.sawOverload = false
	}
	l.commit = commit
}

func (l *diskLag) at(now time.Duration) time.Duration {
	if l.isBehind {
		return l.total + now - l.observed
	}
	return l.total
}
