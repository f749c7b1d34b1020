package pbft

import "time"

// maxLatenessUnits is the balance at which a primary loses the grace for bursts. It is two such graces.
const maxLatenessUnits = 2 * bulkGraceUnits

// A lateness is the account of the time for which a primary has let requests wait longer than the
// time-out, their distance and their bytes explain.
//
// All other time is credited at two thirds, so the balance grows only if requests are late for more
// than 40% of the time. If the largest messages of another service take half of a link of 10 Mbit/s,
// requests are late for at most 35% of the time. That share doubles if
// requests wait on two such links in turn.
type lateness struct {
	primary  int
	balance  time.Duration
	exceeded bool // the balance has reached its limit, and has not been 0 since
}

// follow starts a new account if the primary has changed.
func (l *lateness) follow(primary int) {
	if primary != l.primary {
		*l = lateness{primary: primary}
	}
}

func (l *lateness) charge(d, limit time.Duration) {
	l.balance = min(l.balance+d, limit)
	l.exceeded = l.exceeded || l.balance == limit
}

func (l *lateness) credit(d time.Duration) {
	l.balance = max(l.balance-d*2/3, 0)
	l.exceeded = l.exceeded && l.balance > 0
}
