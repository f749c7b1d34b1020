package consumer

// A response with messages can take longer than results and renewals may wait. So if a request for
// messages is late or interrupted, its call stays open, and becomes pending. The next requests name
// it. The broker then renews its leases, takes them off the room, and says how many bytes are missing.

import (
	"context"
	"slices"
	"time"

	"github.com/parley-go/parley/pubsub/internal/group"
)

// maxTransfers is the number of pending calls with messages at which a consumer asks for no more.
// With one, a lost response would stop the consumer.
const maxTransfers = 2

// addPending names the pending calls in a request, and makes it return in time to give them up.
func (c *consumer[M]) addPending(q *Request) {
	c.splitTimeout(q)
	transfers := 0
	for _, x := range c.pending {
		q.Pending = append(q.Pending, x.Number)
		q.Wait = min(q.Wait, max(time.Until(x.lostAt), 0))
		if x.missingBytes > 0 {
			transfers++
		}
	}
	if transfers >= maxTransfers || len(c.pending) == group.MaxPending {
		q.Room = 0
	}
}

// splitTimeout ends a retry when the leases of a pending call should end, because only another request
// can return them. That one gets the rest of the time, so that it delays no later retry.
func (c *consumer[M]) splitTimeout(q *Request) {
	least := c.timeout(false, 0)
	if q.Failures > 0 && c.timeoutRest >= least {
		q.Timeout = min(q.Timeout, c.timeoutRest)
	}
	whole := q.Timeout
	for _, x := range c.pending {
		q.Timeout = min(q.Timeout, max(time.Until(x.expires)+c.Lease/10, least))
	}
	c.timeoutRest = whole - q.Timeout
}

// hasPartOfPending reports whether a request must name all leases, so that the broker can tell
// which ones of a pending call have arrived.
func (c *consumer[M]) hasPartOfPending() bool {
	return slices.ContainsFunc(c.pending, func(x *call[M]) bool { return x.taken > 0 })
}

// removePending visits the pending calls, oldest first. hasEnded may itself remove older ones.
func (c *consumer[M]) removePending(hasEnded func(*call[M]) bool) (removed bool) {
	for _, x := range slices.Clone(c.pending) {
		if hasEnded(x) {
			c.pending = slices.DeleteFunc(c.pending, func(other *call[M]) bool { return other == x })
			removed = true
		}
	}
	return removed
}

// takePending takes the responses that have arrived, and reports whether a pending call has ended.
func (c *consumer[M]) takePending(ctx context.Context) bool {
	return c.removePending(func(x *call[M]) bool {
		ended, _ := c.takeAnswers(ctx, x) // if the error lasts, a later request meets it too
		return ended
	})
}

// interruptIfOutdated follows the end of a pending call, which can leave room that the current one lacks.
func (c *consumer[M]) interruptIfOutdated(current *call[M]) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.released || current.Room == 0 {
		c.interrupt()
	}
}

// confirmPending applies what the response to a later call says about the pending ones.
func (c *consumer[M]) confirmPending(later *call[M], r Response[M]) {
	bytes := 0 // a response waits behind the earlier ones
	c.removePending(func(x *call[M]) bool {
		i := slices.Index(later.Pending, x.Number)
		switch {
		case i < 0:
			return false
		case r.PendingSizes[i] == 0:
			x.cancel()
			return true
		}
		bytes += r.PendingSizes[i]
		if x.missingBytes == 0 {
			x.missingBytes = r.PendingSizes[i]
			x.lostAt = x.sent.Add(x.Wait + x.Timeout + c.transferLimit.For(bytes))
		}
		if expires := c.expiry(later.sent); time.Now().Before(x.expires) && expires.After(x.expires) {
			x.expires = expires
		}
		if hasLostLeaseInTransit(x.Number, later.Reports, r.Lost) {
			c.giveUp(x)
			return true
		}
		return false
	})
}

// hasLostLeaseInTransit reports whether lost has a lease of a request that is not among the reports.
func hasLostLeaseInTransit(request uint64, reports []group.Report, lost []group.LeaseID) bool {
	unreported := map[group.LeaseID]bool{}
	for _, id := range lost {
		if id.Request == request {
			unreported[id] = true
		}
	}
	for _, report := range reports {
		delete(unreported, report.LeaseID)
	}
	return len(unreported) > 0
}

// giveUpPending ends the pending calls whose responses are lost or useless.
func (c *consumer[M]) giveUpPending(ctx context.Context) {
	c.removePending(func(x *call[M]) bool {
		switch now := time.Now(); {
		case ctx.Err() != nil:
		case !now.Before(x.expires):
			c.window.shrink(x.Room)
		case x.missingBytes > 0 && !now.Before(x.lostAt):
			c.Logger.WarnContext(ctx, "pubsub: messages have not arrived in time, asking again", "bytes", x.missingBytes, "waited", now.Sub(x.sent))
			c.transferLimit.Raise()
		default:
			return false
		}
		c.giveUp(x)
		return true
	})
}

func (c *consumer[M]) cancelPending() {
	for _, x := range c.pending {
		x.cancel()
	}
	c.pending = nil
}
