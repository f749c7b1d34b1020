package consumer

import (
	"cmp"
	"time"

	"github.com/parley-go/parley/pubsub/internal/group"
)

const (
	// PageBytes is the size after which a response of a remote Log takes no more messages.
	PageBytes = 256 << 10
	maxPages  = 8
	// nearRoundTrip is the time below which one page in a round trip is fast enough.
	nearRoundTrip = 10 * time.Millisecond
)

// A window decides how many pages a consumer gets in one round trip. For each page, the consumer
// sends a copy of its request. The window grows until the bytes take 60% of the time of a request.
type window struct {
	pages    int
	messages int           // limits Request.Room on a link that is too slow for a whole page
	shortest time.Duration // of all requests for messages
}

// copiesOf returns how often to send a request for messages.
func (w *window) copiesOf(q *Request) int {
	if w.pages <= 1 {
		return 1
	}
	const reportBytes = 8
	size := 1
	for _, report := range q.Reports {
		size += reportBytes + len(report.Reason)
	}
	return max(min(w.pages, q.Room, 2*PageBytes/size), 1)
}

// update follows a request for some pages that has brought so many bytes. Requests should take less
// than limit.
func (w *window) update(pages, bytes int, took, limit time.Duration) {
	w.shortest = min(cmp.Or(w.shortest, took), took)
	switch {
	case w.shortest < nearRoundTrip:
		pages = 1
	case took > min(4*w.shortest, limit):
		pages /= 2
	case took < min(w.shortest*5/2, limit/2): // twice the bytes then stay below the bound above
		pages *= 2
	}
	w.pages = min(pages, 2*bytes/PageBytes+1, maxPages)
}

// shrink follows so many messages, at most, that have not arrived within their lease.
func (w *window) shrink(messages int) { w.messages = max(min(w.messages, messages/2), 1) }

// grow follows a response that has arrived within half of its lease.
func (w *window) grow() { w.messages = min(w.messages+w.messages/2+1, group.MaxReports) }
