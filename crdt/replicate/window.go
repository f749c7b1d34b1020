package replicate

import (
	"slices"
	"time"
)

const (
	maxWindow    = 256 // pieces
	maxJump      = 16  // the window that the time of a single piece can justify
	maxRoundTrip = 400 * time.Millisecond
	// A smaller response measures the round trip, and a larger one the rate.
	minRateSample = 2 << 10
	slowPiece     = 100 * time.Millisecond // about 5 Mbit/s
)

// A window estimates how many pieces must be in flight to fill the link from a peer. It aims at 2.5
// times what arrives in a round trip, so it is 1 on a link that is short or slow. It has no clock.
type window struct {
	size    int
	limit   int // of the ceiling
	ceiling int // falls when the transport has no room for more calls

	batchLimit int // in pieces; falls when a batch is lost

	roundTrips []time.Duration // the latest ones; only appended to, so that a copy can read them
	arrivals   []arrival       // of the last round trip
	pieceTime  time.Duration   // that the last piece took beyond the round trip
}

type arrival struct {
	at    time.Time
	bytes int
}

func newWindow(limit int) window {
	return window{size: 1, limit: limit, ceiling: limit, batchLimit: maxBatchPieces}
}

func (w window) roundTrip() time.Duration {
	if len(w.roundTrips) == 0 {
		return 0
	}
	return min(slices.Min(w.roundTrips), maxRoundTrip)
}

// knowsRoundTrip needs two samples, because the first call may include a dial.
func (w window) knowsRoundTrip() bool { return len(w.roundTrips) > 1 }

func (w window) isSlow() bool { return w.size == 1 && w.pieceTime > slowPiece }

func (w *window) noteRoundTrip(took time.Duration) {
	const samples = 16
	w.roundTrips = append(w.roundTrips[max(0, len(w.roundTrips)+1-samples):], took)
	w.ceiling = min(w.ceiling+1, w.limit)
}

func (w *window) notePiece(now time.Time, took time.Duration, bytes int) {
	roundTrip := w.roundTrip()
	pieceTime := max((took-roundTrip)*pieceBytes/time.Duration(bytes), 1)
	if bytes >= openingBytes {
		w.pieceTime = pieceTime
	}
	w.arrivals = slices.DeleteFunc(w.arrivals, func(a arrival) bool { return now.Sub(a.at) >= roundTrip })
	arrived := 0
	for _, a := range w.arrivals {
		arrived += a.bytes
	}
	w.arrivals = append(w.arrivals, arrival{now, bytes})

	wanted := 1 + arrived*5/2/pieceBytes
	if w.knowsRoundTrip() {
		wanted = max(wanted, int(min(1+2*roundTrip/pieceTime, maxJump)))
	}
	if took > 3*roundTrip { // the pieces wait for each other
		w.size--
	}
	w.size = min(max(w.size, wanted), w.ceiling)
}

func (w *window) noteTimeout() { w.size = max(1, w.size/2) }

func (w *window) noteOverflow() {
	w.size = max(1, w.size*3/4)
	w.ceiling = w.size
}

// noteBatch begins again with one piece after a failure. A batch counts only as a whole, so a link that
// often breaks might never deliver a large one.
func (w *window) noteBatch(hasArrived bool) {
	if hasArrived {
		w.batchLimit = min(2*w.batchLimit, maxBatchPieces)
	} else {
		w.batchLimit = 1
	}
}

// batchPieces returns the size of a batch beside which the round trip of its request costs little.
func (w window) batchPieces() int { return min(1+8*(w.size-1), w.batchLimit) }

// maxFetchTimeout limits the time that the estimate of a link gives to a call that fetches data.
const maxFetchTimeout = 8 * time.Second

// timeout returns the least time that a call gets. Six round trips allow for the dial of a connection.
func (w window) timeout(kind requestKind) time.Duration {
	if kind.fetchesData() {
		return min(6*w.roundTrip()+2*w.pieceTime, maxFetchTimeout)
	}
	return 6 * w.roundTrip()
}
