package operate

import (
	"context"
	"iter"
	"net/http"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/pubsub"
	"github.com/parley-go/parley/transport/tcp"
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

	// The commands move and delete, which only the help describes.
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

func TestQueueIsRestoredAfterTheLossOfItsDisk(t *testing.T) {
	c := newCluster(t, "queue", "a")
	c.start("", "a")
	c.send("mail", "one", "bad-two", "three")
	c.await(0, `mail +send +1 +0 +1\n`, "parley queue list -addr $a")

	// Back up a Log.
	c.run(1, "needs a token", "PARLEY_TOKEN= parley backup queue.backup -part jobs -addr $a")
	c.run(0, "Saved", "parley backup queue.backup -part jobs -addr $a")
	c.run(0, "has the backup", "parley queue restore queue.backup trial; rm -r trial")
	c.send("mail", "lost")

	// Restore a Log.
	c.run(1, "not empty", "parley queue restore queue.backup a")
	c.loseDisk("a")
	c.run(1, "cut short", "head -c 100 queue.backup | parley queue restore - a")
	c.run(0, "has the backup", "parley queue restore queue.backup a")
	c.start("-fixed", "a")
	c.await(0, "Redelivered 1", "parley queue redeliver mail send -addr $a")
	c.awaitHandled("bad-two")
	c.run(0, "", "parley queue move mail send oldest -yes -addr $a")
	c.awaitHandled("bad-two one bad-two three")
}

// connectToQueue makes this process the node "reader".
func (c *cluster) connectToQueue() *pubsub.Client {
	node := closed(c.T, must(tcp.Listen("reader", c.nodes["reader"].peer, tcp.Config{
		TLS:     must(tcp.LoadTLS(c.path("certs/reader"), nil)),
		Resolve: func(name string) (string, error) { return c.nodes[name].peer, nil },
	})))
	return closed(c.T, must(pubsub.Connect(node, "a")))
}

func TestQueueReadersNoticeARestore(t *testing.T) {
	c := newCluster(t, "queue", "a", "reader")
	c.run(0, "client", "parley certs -renew -client reader")
	client := c.connectToQueue()
	ctx, cancel := context.WithTimeout(t.Context(), 3*timeout)
	defer cancel()
	type loop func() (pubsub.Message, error, bool)
	follow := func(from pubsub.Position) loop {
		next, stop := iter.Pull2(client.Follow(ctx, "mail", from))
		t.Cleanup(stop)
		return next
	}
	read := func(next loop, values ...string) (last pubsub.Message) {
		for _, value := range values {
			m, err, _ := next()
			require.NoError(t, err)
			require.Equal(t, value, string(m.Value))
			last = m
		}
		return last
	}
	c.start("", "a")
	c.send("mail", "kept")
	waiting, busy, behind := follow(pubsub.Oldest), follow(pubsub.Oldest), follow(pubsub.Oldest)
	read(waiting, "kept")
	read(busy, "kept")
	read(behind, "kept")

	// Back up. The loops outlast that restart.
	c.stop("a")
	c.run(0, "No damage", "cp -a a backup; parley queue verify backup")
	c.start("", "a")
	c.send("mail", "lost-1", "lost-2")
	read(waiting, "lost-1", "lost-2")
	last := read(busy, "lost-1", "lost-2")
	bodyEnds := time.After(time.Second) // the shortest pause that a reader notices

	// Restore, while one loop waits for a message and the others are in their bodies.
	ended := make(chan error, 1)
	go func() {
		_, err, _ := waiting()
		ended <- err
	}()
	c.loseDisk("a")
	c.run(0, "", "cp -a backup a")
	c.start("", "a")
	c.send("mail", "new-1")
	require.ErrorIs(t, <-ended, pubsub.ErrRewound)

	c.send("mail", "new-2", "new-3") // the topic has grown back
	<-bodyEnds
	_, err, _ := busy()
	require.ErrorIs(t, err, pubsub.ErrRewound)
	t.Log(err)
	read(follow(pubsub.Since(last.Time.Add(1))), "new-1", "new-2", "new-3")
	read(behind, "new-1", "new-2", "new-3")
}
