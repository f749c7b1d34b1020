package pbft

import "time"

// maxLatenessUnits is the balance at which a primary loses the grace for bursts. It is two such graces.
const maxLatenessUnits = 2 * bulkGraceUnits

// A lateness is the account of the time for which a primary has let requests wait longer than the
// time-out, their distance and their bytes explain.
//
// Idle time and quick batches are credited in full, and all other time at a quarter. If the messages of
// another service take half of a link, batches are quick in the other half, so the balance does not grow.
// It can grow if requests wait on two such links in turn.
type lateness struct {
	primary  int
	balance  time.Duration
	exceeded bool          // the balance has reached its limit, and has not been 0 since
	bonus    time.Duration // the rest of the full credit, if the present wait ends now
}

// follow starts a new account if the primary has changed.
func (l *lateness) follow(primary int) {
	if primary != l.primary {
		*l = lateness{primary: primary}
	}
}

// endWait is called when the oldest requests are decided, and in each idle tick.
func (l *lateness) endWait() {
	l.credit(l.bonus)
	l.bonus = 0
}

// waitInTime books a time in which no request is late.
func (l *lateness) waitInTime(d time.Duration, stillQuick bool) {
	l.credit(d / 4)
	if stillQuick {
		l.bonus += d - d/4
	} else {
		l.bonus = 0
	}
}

func (l *lateness) charge(d, limit time.Duration) {
	l.bonus = 0
	l.balance = min(l.balance+d, limit)
	l.exceeded = l.exceeded || l.balance == limit
}

func (l *lateness) credit(d time.Duration) {
	l.balance = max(l.balance-d, 0)
	l.exceeded = l.exceeded && l.balance > 0
}
