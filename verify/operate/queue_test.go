package operate

import (
	"net/http"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// These tests follow docs/queues.md. The comments name its sections.

func (c *cluster) send(topic string, messages ...string) {
	for _, m := range messages {
		c.call("a", http.MethodPut, topic, m)
	}
}

// awaitHandled waits until the present process has handled exactly these messages.
func (c *cluster) awaitHandled(want string) {
	c.Helper()
	require.EventuallyWithT(c, func(t *assert.CollectT) {
		got, _ := c.request("a", http.MethodGet, "mail", "")
		assert.Equal(t, want, got)
	}, timeout, interval)
}

func TestQueueGroupsAreOperated(t *testing.T) {
	c := newCluster(t, "queue", "a")
	c.start("", "a")
	c.send("mail", "one", "bad-two", "bad-three", "four")
	c.send("unused", "x")

	// Dead letters.
	c.await(3, "group send of mail has 2 dead letters.*no such mailbox", "parley status -addr $a")
	c.run(0, `2 .*bad-two +no such mailbox\n +3 .*bad-three`, "parley queue dead mail send -addr $a")
	c.run(1, "needs a token", "PARLEY_TOKEN= parley queue dead mail send -addr $a")
	c.run(0, "Discarded 1", "parley queue discard mail send 3 -yes -addr $a")
	c.await(0, `mail +send +1 +0 +1\n`, "parley queue list -addr $a")
	c.stop("a")
	c.start("-fixed", "a")
	c.await(0, "Redelivered 1", "parley queue redeliver mail send -addr $a")
	c.awaitHandled("bad-two")

	// Skip, repeat and delete.
	c.run(0, "get 2 messages from offset 3", "parley queue move mail send 3 -yes -addr $a")
	c.awaitHandled("bad-two bad-three four")
	c.run(0, "", "parley queue move mail send 1h -yes -addr $a")
	c.awaitHandled("bad-two bad-three four one bad-two bad-three four")
	c.run(0, "from offset 5", "parley queue move mail send end -yes -addr $a")
	c.run(0, "Topic unused is deleted", "parley queue delete unused -yes -addr $a; parley queue delete mail send -yes -addr $a")
	c.run(0, `1 topic with 4 messages.*\n.*\n +mail +\(none\)\n$`, "parley queue list -addr $a")
	c.run(0, "action=v1/queue/delete-topic .*user=token", "cat a.log")
}

func TestQueueIsBackedUpAndRepaired(t *testing.T) {
	c := newCluster(t, "queue", "a")
	c.start("", "a")
	c.send("mail", "one", "precious", "three", "four")
	c.await(0, `mail +send +1 +0 +0\n`, "parley queue list -addr $a")
	c.run(1, "stop the node first", "parley queue verify a")
	c.stop("a")

	// Back up.
	c.run(0, "No damage", "cp -a a backup; parley queue verify backup")

	// Damage.
	c.damage("a/mail.messages/*", "precious")
	c.start("", "a")
	c.await(3, "topic mail is damaged", "parley status -addr $a")
	c.stop("a")
	c.run(3, `"firstLost":2,"lostMessages":1`, "parley queue verify a -json")
	c.run(1, "add -yes", "parley queue repair a")
	c.run(0, "Repaired 1 fault", "parley queue repair a -yes")
	c.run(0, "No damage", "parley queue verify a")
	c.start("", "a")
	c.await(0, "", "parley queue move mail send oldest -yes -addr $a")
	c.awaitHandled("one three four")

	// The backup has the lost message.
	c.stop("a")
	c.run(0, "", "mv a repaired; mv backup a")
	c.start("", "a")
	c.await(0, "", "parley queue move mail send oldest -yes -addr $a")
	c.awaitHandled("one precious three four")
}
