package pubsubtest

import (
	"context"
	"time"

	"github.com/parley-go/parley/pubsub"
	"github.com/parley-go/parley/retry"
)

func perKeyTests() []test {
	return []test{
		{"FailingMessageStopsOnlyItsKey", failingMessageStopsOnlyItsKey},
		{"StatusReportsFullWindow", statusReportsFullWindow},
		{"RedeliveredMessageWaitsForItsKey", redeliveredMessageWaitsForItsKey},
	}
}

func failingMessageStopsOnlyItsKey(f *fixture) {
	f.append("bad", "bad", "bad")
	f.append(distinctKeys(100)...)
	f.consume(newGroup(8), func(_ context.Context, m pubsub.Message) error {
		if m.Key == "bad" {
			return retry.After(errHandler, time.Hour)
		}
		return nil
	})
	s := f.waitForStatus(func(s pubsub.Status) bool { return s.Unsettled() == 3 && s.Leased == 0 })
	equal(f, "Status", s, pubsub.Status{
		Waiting: 2, Retrying: 1, Oldest: 1, OldestTime: s.OldestTime, Consumers: 1, BlockedKeys: 1, LastError: errHandler.Error(),
		HotKey: s.HotKey, HotKeyWaiting: s.HotKeyWaiting, // see Config.Extended
		HotTenant: s.HotTenant, HotTenantWaiting: s.HotTenantWaiting, // see Config.Tenants
	})
}

func statusReportsFullWindow(f *fixture) {
	f.append("a", "b", "c")
	group := newGroup(4)
	group.Window = 2
	c := f.consume(group, nil)
	d := c.next()
	c.next()
	c.wantNothing()
	f.waitForStatus(func(s pubsub.Status) bool { return s.WindowFull && s.Waiting == 1 })
	d.result <- nil
	f.waitForStatus(func(s pubsub.Status) bool { return !s.WindowFull && s.Leased == 2 })
}

func redeliveredMessageWaitsForItsKey(f *fixture) {
	f.append("k")
	c := f.consume(newGroup(4), nil)
	c.want(1).result <- retry.Permanent(errHandler)
	letter := f.deadLetters(1)[0]
	f.append("k")
	d := c.want(2)
	f.must(letter.Redeliver(f.ctx))
	f.append("k")
	c.wantNothing()
	d.result <- nil
	d = c.want(1)
	c.wantNothing()
	d.result <- nil
	c.want(3)
}
