package cache

import (
	"context"
	"errors"
)

// serve handles a request of another node. It returns an error only if Load has failed.
func (c *Cache) serve(ctx context.Context, _ string, data []byte) ([]byte, error) {
	r, ok := decodeRequest(data)
	if !ok {
		return response{status: notUnderstood}.encode(), nil
	}
	if r.kind != get {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.drop(r.kind, r.keys)
		return response{status: done}.encode(), nil
	}
	c.loaded.store.Get(r.key) // counts the read
	e, err := c.getHere(ctx, r.key)
	switch {
	case err == nil:
		return c.responseWith(e).encode(), nil
	case c.ctx.Err() != nil || ctx.Err() != nil:
		return response{status: stopping}.encode(), nil
	case errors.Is(err, ErrBusy):
		return response{status: busy}.encode(), nil
	}
	return nil, err
}

func (c *Cache) responseWith(e entry) response {
	now := c.now()
	r := response{status: done, age: now - e.loadedAt, lifetime: max(0, e.reloadAt-now), value: e.value}
	switch {
	case e.notFound:
		r.status = notFound
	case e.stale:
		r.status = stale
	}
	return r
}
