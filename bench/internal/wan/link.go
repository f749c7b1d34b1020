//go:build linux

package wan

import (
	"math/rand/v2"
	"time"
)

// A Shape describes the link between two hosts. Loss and Mbit apply to each direction.
type Shape struct {
	RoundTrip time.Duration
	Loss      float64 // the probability that a packet is dropped
	Mbit      float64 // the rate in Mbit/s, or 0 for no limit
}

// TimeToSend returns for how long some bytes occupy the link.
func (s Shape) TimeToSend(bytes int) time.Duration {
	if s.Mbit == 0 {
		return 0
	}
	return time.Duration(float64(bytes) * 8 * float64(time.Microsecond) / s.Mbit)
}

const (
	mtu         = 1500
	maxWait     = 100 * time.Millisecond // a full link drops a packet that would wait longer
	maxInFlight = 4096                   // twice the full packets of a link of 100 Mbit/s and 250 ms
)

type packet struct {
	data []byte
	due  time.Time
}

// A link carries packets in one direction.
type link struct {
	to        *Host
	busyUntil time.Time
	inFlight  chan *packet
}

// send gives a packet its time of arrival, or drops it.
func (l *link) send(data []byte, s Shape, now time.Time) {
	wait := max(0, l.busyUntil.Sub(now))
	if wait > maxWait || rand.Float64() < s.Loss {
		return
	}
	l.busyUntil = now.Add(wait + s.TimeToSend(len(data)))
	select {
	case l.inFlight <- &packet{data, l.busyUntil.Add(s.RoundTrip / 2)}:
	default:
	}
}
