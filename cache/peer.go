package cache

import (
	"context"
	"errors"
	"time"
)

var (
	errMustDrop    = errors.New("it may have missed an invalidation, and has not dropped those keys yet")
	errRemoved     = errors.New("it is no member any more")
	errStopping    = errors.New("it is stopping")
	errOtherFormat = errors.New("it uses another format, or its service of this name is no cache")
)

// A peer is another member. A fetch may take as long as a load, so no timeout could tell a slow load
// from a silent peer. Instead, a goroutine checks that the peer is alive while fetches wait for it,
// after a fetch has failed, and when the peer has not answered for a while.
type peer struct {
	cache *Cache
	name  string
	stop  context.CancelFunc

	// The other fields are guarded by cache.mu.
	problem error // the peer is asked only while this is nil
	fetches map[*flight]openFetch
	checkAt time.Duration // when the peer is checked even if nothing waits for it
	// missed counts the invalidations that the peer may have missed. madeUp is what missed was before
	// the peer last dropped their keys. The next two fields matter only while missed is larger.
	missed, madeUp uint64
	missedFrom     time.Duration // when the first of them began
	hasReturned    bool          // it may also have missed those of other nodes
}

type openFetch struct {
	sentAt time.Duration
	cancel context.CancelFunc
}

// startPeer needs c.mu.
func startPeer(c *Cache, name string, hasReturned bool) *peer {
	ctx, stop := context.WithCancel(c.ctx)
	p := &peer{cache: c, name: name, stop: stop, fetches: map[*flight]openFetch{}, hasReturned: hasReturned}
	p.postponeCheck()
	if hasReturned || !c.invalidations.recent.isEmpty(c.now()) {
		p.missed, p.problem = 1, errMustDrop
	}
	c.goroutines.Go(func() { p.watch(ctx) })
	return p
}

func (p *peer) watch(ctx context.Context) {
	ticker := time.NewTicker(p.cache.config.PeerTimeout / 2)
	defer ticker.Stop()
	for {
		if p.needsCheck() {
			_ = p.drop(ctx, dropEntries, keySet{}, 0) // records its error as the problem
		}
		select {
		case <-ticker.C:
		case <-ctx.Done():
			p.cache.mu.Lock()
			p.fail(errRemoved)
			p.fetches = nil
			p.cache.mu.Unlock()
			return
		}
	}
}

// needsCheck also ends fetches whose request or response must have been lost.
func (p *peer) needsCheck() bool {
	c := p.cache
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, f := range p.fetches {
		if c.now()-f.sentAt > c.config.LoadTimeout+c.config.PeerTimeout {
			f.cancel()
		}
	}
	return p.problem != nil || len(p.fetches) > 0 || c.now() >= p.checkAt
}

// postponeCheck needs cache.mu.
func (p *peer) postponeCheck() { p.checkAt = p.cache.now() + p.cache.config.PeerTimeout }

func (p *peer) checkSoon() {
	p.cache.mu.Lock()
	defer p.cache.mu.Unlock()
	p.checkAt = 0
}

// fail needs cache.mu.
func (p *peer) fail(err error) {
	p.problem = err
	for _, f := range p.fetches {
		f.cancel()
	}
}

// beginFetch reports whether the peer may be asked.
func (p *peer) beginFetch(fetch *flight, open openFetch) bool {
	p.cache.mu.Lock()
	defer p.cache.mu.Unlock()
	if isStopped := p.fetches == nil; isStopped || p.problem != nil {
		return false
	}
	p.fetches[fetch] = open
	p.cache.stats.Fetches++
	return true
}

func (p *peer) endFetch(fetch *flight) {
	p.cache.mu.Lock()
	defer p.cache.mu.Unlock()
	delete(p.fetches, fetch)
}

func (p *peer) fetchFailed(err error) {
	p.cache.mu.Lock()
	defer p.cache.mu.Unlock()
	p.problem = err
}

// drop tells the peer to drop the keys of an invalidation that began at the given time, and the keys
// that the peer may have missed.
func (p *peer) drop(ctx context.Context, kind requestKind, keys keySet, began time.Duration) error {
	isInvalidation := keys.all || len(keys.list) > 0
	p.cache.mu.Lock()
	missed := p.missed
	var owed keySet
	if missed > p.madeUp {
		kind, owed = dropEntries, p.missedKeys()
	}
	p.cache.mu.Unlock()

	err := p.sendKeys(ctx, kind, owed.union(keys)) // sorts, so it must not hold up other calls

	p.cache.mu.Lock()
	defer p.cache.mu.Unlock()
	if err != nil {
		if isInvalidation {
			p.noteMissed(began)
		}
		p.fail(err)
		return err
	}
	p.postponeCheck()
	p.madeUp = max(p.madeUp, missed)
	if p.madeUp == p.missed {
		p.problem, p.hasReturned = nil, false
	}
	return nil
}

// noteMissed needs cache.mu.
func (p *peer) noteMissed(began time.Duration) {
	if p.missed == p.madeUp || began < p.missedFrom {
		p.missedFrom = began
	}
	p.missed++
}

// missedKeys needs cache.mu.
func (p *peer) missedKeys() keySet {
	if p.hasReturned {
		return allKeys()
	}
	return p.cache.invalidations.recent.since(p.missedFrom, p.cache.now())
}

func (p *peer) sendKeys(ctx context.Context, kind requestKind, keys keySet) error {
	for {
		first, rest := keys.split()
		ctx, cancel := context.WithTimeout(ctx, p.cache.config.PeerTimeout)
		_, err := p.call(ctx, request{kind: kind, keys: first})
		cancel()
		if err != nil || len(rest.list) == 0 {
			return err
		}
		keys = rest
	}
}

func (p *peer) call(ctx context.Context, r request) (response, error) {
	data, err := p.cache.config.Transport.Call(ctx, p.name, p.cache.config.Service, r.encode())
	if err != nil {
		return response{}, err
	}
	answer, ok := decodeResponse(data)
	switch {
	case !ok || answer.status == notUnderstood:
		return response{}, errOtherFormat
	case answer.status == stopping:
		return response{}, errStopping
	}
	return answer, nil
}
