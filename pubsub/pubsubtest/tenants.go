package pubsubtest

import (
	"context"
	"fmt"

	"github.com/parley-go/parley/pubsub"
)

func tenantTests() []test {
	return []test{
		{"SmallTenantPassesABacklog", smallTenantPassesABacklog},
		{"LimitHoldsForAllConsumers", limitHoldsForAllConsumers},
		{"KeyStaysInOrderWithoutTheSeparator", keyStaysInOrderWithoutTheSeparator},
	}
}

// appendBacklog appends messages of a tenant, each with its own key.
func (f *fixture) appendBacklog(tenant string, count int) {
	f.Helper()
	for i := range count {
		f.append(fmt.Sprint(tenant, "/", i))
	}
}

func smallTenantPassesABacklog(f *fixture) {
	f.appendBacklog("large", 10)
	c := f.consume(newGroup(1), nil)
	first := c.want(1)
	f.waitForStatus(func(s pubsub.Status) bool { return s.HotTenant == "large" && s.HotTenantWaiting == 9 })
	f.append("small/1")
	first.result <- nil
	c.want(11).result <- nil
	for offset := pubsub.Offset(2); offset <= 10; offset++ {
		c.want(offset).result <- nil
	}
	f.deadLetters(0)
}

func limitHoldsForAllConsumers(f *fixture) {
	f.appendBacklog("large", 2)
	group := newGroup(2)
	group.MaxPerTenant = 1
	c := f.consume(group, nil)
	first := c.want(1)
	other := f.consume(group, nil)
	other.wantNothing()
	other.stop()
	c.wantNothing()
	f.append("small/1")
	c.want(3).result <- nil
	first.result <- nil
	c.want(2).result <- nil
	f.deadLetters(0)
}

func keyStaysInOrderWithoutTheSeparator(f *fixture) {
	f.append("acme/a", "acme/b", "acme/b")
	c := f.consume(newGroup(1), nil)
	first := c.want(1)
	c.cancel()
	first.result <- nil
	c.wantResult(context.Canceled)
	f.restart()
	f.config.Tenants = false
	f.append("acme/b")
	c = f.consume(newGroup(1), nil)
	for offset := pubsub.Offset(2); offset <= 4; offset++ {
		c.want(offset).result <- nil
	}
	f.deadLetters(0)
}
