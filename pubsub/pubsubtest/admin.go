package pubsubtest

import (
	"fmt"
	"time"

	"github.com/parley-go/parley/pubsub"
	"github.com/parley-go/parley/retry"
)

func adminTests() []test {
	return []test{
		{"ListTopics", listTopics},
		{"DeleteTopic", deleteTopic},
		{"FollowNoticesANewTopicWithTheSameName", followNoticesANewTopicWithTheSameName},
		{"MoveGroup", moveGroup},
		{"MoveGroupWhileAHandlerRuns", moveGroupWhileAHandlerRuns},
		{"DeadLettersInBulk", deadLettersInBulk},
		{"UnknownAndInvalidNames", unknownAndInvalidNames},
	}
}

func (f *fixture) admin() pubsub.Admin { return as[pubsub.Admin](f) }

// topics describes each topic in a line.
func (f *fixture) topics() (lines []string) {
	f.Helper()
	topics, err := f.admin().ListTopics(f.ctx)
	f.must(err)
	for _, t := range topics {
		lines = append(lines, fmt.Sprintf("%s %d-%d %v", t.Name, t.First, t.Next, t.Groups))
	}
	return lines
}

func listTopics(f *fixture) {
	equal(f, "topics", f.topics(), nil)
	f.append("a", "b")
	_, err := f.broker.Append(f.ctx, "Audit_log-1", "", nil)
	f.must(err)
	f.consume(newGroup(1), succeed)
	f.waitUntilSettled()
	equal(f, "topics", f.topics(), []string{"Audit_log-1 1-2 []", "orders.eu 1-3 [billing.v1]"})
}

func deleteTopic(f *fixture) {
	admin := f.admin()
	f.append("a")
	f.appendWith("b", pubsub.ID("b"))
	_, err := f.broker.Append(f.ctx, topic+".2", "", nil)
	f.must(err)
	c := f.consume(newGroup(1), reject)
	old := f.deadLetters(2)[0]
	f.must(admin.DeleteTopic(f.ctx, topic))
	c.wantResult(pubsub.ErrNotFound)
	f.wantError("Redeliver", old.Redeliver(f.ctx), pubsub.ErrNotFound)
	equal(f, "topics", f.topics(), []string{"orders.eu.2 1-2 []"})
	equal(f, "offset", f.appendWith("b", pubsub.ID("b")), 1)
	f.restart()
	equal(f, "topics", f.topics(), []string{"orders.eu 1-2 []", "orders.eu.2 1-2 []"})
	f.consume(newGroup(1), nil).want(1).result <- nil
	f.deadLetters(0)
}

func followNoticesANewTopicWithTheSameName(f *fixture) {
	admin := f.admin()
	f.append("old")
	var last error
	for m, err := range f.broker.Follow(f.ctx, topic, nil) {
		if last = err; m.Key != "old" {
			break
		}
		f.must(admin.DeleteTopic(f.ctx, topic))
		f.append("new", "new")
	}
	f.wantError("Follow", last, pubsub.ErrDeleted)
}

func moveGroup(f *fixture) {
	admin := f.admin()
	f.append("k", "k", "k", "k")
	c := f.consume(newGroup(4), nil)
	c.want(1).result <- retry.Permanent(errHandler)
	c.want(2).result <- retry.After(errHandler, time.Hour)
	f.waitForStatus(func(s pubsub.Status) bool { return s.Retrying == 1 })
	f.must(admin.MoveGroup(f.ctx, topic, groupName, pubsub.Offset(4)))
	c.want(4).result <- nil
	f.deadLetters(1)
	c.stop()
	for _, move := range []struct {
		to      pubsub.Position
		waiting int
	}{{pubsub.Oldest, 4}, {pubsub.Offset(1000), 0}, {pubsub.Since{}, 4}, {pubsub.Since(time.Now().Add(time.Hour)), 0}, {pubsub.Offset(2), 3}} {
		f.must(admin.MoveGroup(f.ctx, topic, groupName, move.to))
		f.waitForStatus(func(s pubsub.Status) bool { return s.Waiting == move.waiting && s.DeadLetters == 1 && s.Dropped == 0 })
	}
	f.restart()
	equal(f, "Delivery", f.consume(newGroup(4), nil).want(2).Delivery, 1)
}

func moveGroupWhileAHandlerRuns(f *fixture) {
	admin := f.admin()
	f.append("k", "k")
	c := f.consume(newGroup(4), nil)
	c.want(1).result <- nil
	d := c.want(2)
	f.must(admin.MoveGroup(f.ctx, topic, groupName, pubsub.Oldest))
	c.wantNothing() // the key is still in use
	d.result <- retry.Permanent(errHandler)
	c.want(1).result <- nil
	c.want(2).result <- nil
	f.deadLetters(0)
}

func deadLettersInBulk(f *fixture) {
	admin := f.admin()
	f.append("k", "k", "k")
	f.consume(newGroup(4), reject)
	f.deadLetters(3)
	count, err := admin.RedeliverAll(f.ctx, topic, groupName)
	f.must(err)
	equal(f, "redelivered", count, 3)
	for i, letter := range f.deadLetters(3) {
		equal(f, "Offset", letter.Offset, pubsub.Offset(i+1))
	}
	for _, want := range []int{3, 0} {
		count, err = admin.DiscardAll(f.ctx, topic, groupName)
		f.must(err)
		equal(f, "discarded", count, want)
	}
	f.deadLetters(0)
}

func unknownAndInvalidNames(f *fixture) {
	admin := f.admin()
	f.append("k")
	for name, want := range map[string]error{"unknown": pubsub.ErrNotFound, "": pubsub.ErrInvalid, "../x": pubsub.ErrInvalid, "*": pubsub.ErrInvalid} {
		f.wantError("DeleteTopic", admin.DeleteTopic(f.ctx, name), want)
		f.wantError("MoveGroup", admin.MoveGroup(f.ctx, topic, name, nil), want)
		_, err := admin.RedeliverAll(f.ctx, topic, name)
		f.wantError("RedeliverAll", err, want)
		_, err = admin.DiscardAll(f.ctx, name, groupName)
		f.wantError("DiscardAll", err, want)
	}
	equal(f, "topics", f.topics(), []string{"orders.eu 1-2 []"})
}
