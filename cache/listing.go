package cache

import (
	"context"
	"fmt"
	"time"
)

// A node that the others have removed gets no invalidations, and cannot hear of its removal while it is
// cut off. So it uses its entries only while a member has recently confirmed that it lists this node.
// Each answer to an invalidation or a check says that. The entries stay, so a short outage empties no cache.

// listingTime is how long a confirmation counts, from its request. It must be less than the time in which
// gossip removes a node, and more than the time between two checks.
func (c *Cache) listingTime() time.Duration { return 3 * c.config.PeerTimeout }

// listedUntil returns when all entries expire unless a member confirms this node before.
func (c *Cache) listedUntil() time.Duration { return time.Duration(c.listing.Load()) }

// expiryOf returns when an entry expires, which is early if this node may be missing invalidations.
func (c *Cache) expiryOf(e *entry) time.Duration {
	return min(e.expiresAt, max(c.listedUntil(), e.loadedAt))
}

// adaptListing follows a call of SetMembers, and needs c.mu. Of two members, neither can remove the other
// with a majority, so both rely on their lists. A further member is no confirmation, and renews nothing.
func (c *Cache) adaptListing() {
	switch {
	case c.config.ServeWhenCutOff || len(c.members.peers) < 2:
		c.listing.Store(int64(never))
	case c.listedUntil() == never:
		c.listing.Store(int64(c.now() + c.listingTime()))
	}
}

// listingOf returns what a confirmation tells a node about its place in the list. It needs c.mu.
func (c *Cache) listingOf(name string) time.Duration {
	if p := c.members.peers[name]; p == nil || p.mustDropAll {
		return notListed
	}
	return listed
}

// confirm sends an invalidation or a check, and notes whether the peer lists this node.
func (p *peer) confirm(ctx context.Context, r request, timeout time.Duration) (response, error) {
	c, sentAt := p.cache, p.cache.now()
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	answer, err := p.call(ctx, r)
	if err == nil && answer.lifetime == listed {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.listing.Store(int64(max(c.listedUntil(), sentAt+c.listingTime())))
	}
	return answer, err
}

// confirmCheck is like confirm, but the call goes on after the timeout, because a late answer still shows
// that the peer lists this node. Otherwise an overload would turn off all caches.
func (p *peer) confirmCheck(ctx context.Context, r request, timeout time.Duration) (response, error) {
	c := p.cache
	if c.listedUntil() == never {
		return p.confirm(ctx, r, timeout)
	}
	var answer response
	done := make(chan error, 1)
	c.goroutines.Go(func() {
		var err error
		answer, err = p.confirm(ctx, r, c.listingTime())
		done <- err
	})
	select {
	case err := <-done:
		return answer, err
	case <-time.After(timeout):
		return response{}, fmt.Errorf("it has not answered in time (PeerTimeout is %v): %w", c.config.PeerTimeout, context.DeadlineExceeded)
	}
}
