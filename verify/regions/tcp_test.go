package regions

import (
	"context"
)

func discard(context.Context, string, []byte) ([]byte, error) { return nil, nil }

func tcpCall(c *cell) operation {
	a := c.join("a")
	c.join("b").Serve("s", discard)
	return func(ctx context.Context, i int) error { return errOf(a.Call(ctx, "b", "s", c.body(i))) }
}

func tcpSend(c *cell) operation {
	a := c.join("a")
	got := new(arrivals)
	c.join("b").Receive("s", func(_ string, body []byte) { got.note(body) })
	return func(ctx context.Context, i int) error { return got.wait(ctx, i, a.Send("b", "s", c.body(i))) }
}
