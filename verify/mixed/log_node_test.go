package mixed

import (
	"context"
	"flag"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/pubsub"
	"github.com/parley-go/parley/transport/tcp"
)

var (
	logAction = flag.String("log-action", "", "let TestLogProcess do this `action`")
	logPlace  = flag.String("log-place", "", "the directory, the backup or the `address` of that Log")
)

const hooks, send = "hooks", "send" // the topic and its group

// TestLogProcess is the other release in the tests of pubsub.
func TestLogProcess(t *testing.T) {
	ctx := t.Context()
	switch *logAction {
	case "":
		t.Skip("runs only as a process of another test")
	case "restore":
		require.NoError(t, restoreBeside(t, *logPlace))
	case "serve":
		log := openLog(t, *logPlace)
		fmt.Println(serveLog(t, log))
		_, err := io.Copy(io.Discard, os.Stdin)
		require.NoError(t, err)
	case "work":
		client := connectToLog(t, *logPlace)
		_, err := client.Append(ctx, hooks, "released/1", nil)
		require.NoError(t, err)
		for _, m := range consume(t, client, pubsub.Group{}, status(t, client).Unsettled()) {
			fmt.Println(m.Key, uint64(m.Offset))
		}
	default:
		t.Fatalf("there is no action %q", *logAction)
	}
}

// restoreBeside restores a backup into the directory "restored" beside it.
func restoreBeside(t *testing.T, backup string) error {
	file, err := os.Open(backup)
	require.NoError(t, err)
	defer file.Close()
	return pubsub.RestoreLog(t.Context(), filepath.Join(filepath.Dir(backup), "restored"), file)
}

func openLog(t *testing.T, dir string) *pubsub.Log {
	log, err := pubsub.OpenLog(dir, pubsub.LogConfig{SegmentSize: 64 << 10})
	require.NoError(t, err)
	t.Cleanup(func() { _ = log.Close() }) // the test may have closed it
	return log
}

func serveLog(t *testing.T, log *pubsub.Log) (address string) {
	node, err := tcp.Listen("broker", "127.0.0.1:0", tcp.Config{Plaintext: true})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, node.Close()) })
	stop, err := pubsub.Serve(node, log)
	require.NoError(t, err)
	t.Cleanup(stop)
	return fmt.Sprint(node.Addr())
}

func connectToLog(t *testing.T, address string) *pubsub.Client {
	node, err := tcp.Listen("caller", "127.0.0.1:0", tcp.Config{Plaintext: true, Resolve: func(string) (string, error) { return address, nil }})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, node.Close()) })
	client, err := pubsub.Connect(node, "broker")
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, client.Close()) })
	return client
}

// A broker is a Log or a Client.
type broker interface {
	pubsub.Broker
	pubsub.Admin
	AppendBatch(ctx context.Context, topic string, records []pubsub.Record) ([]pubsub.Offset, error)
}

func status(t *testing.T, b broker) pubsub.Status {
	s, err := b.Status(t.Context(), hooks, send)
	require.NoError(t, err)
	return s
}

// consume settles so many messages, one at a time, and returns them.
func consume(t *testing.T, b broker, group pubsub.Group, count int) (messages []pubsub.Message) {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	group.Name, group.Concurrent, group.Grace = send, 1, time.Minute
	err := b.Consume(ctx, hooks, group, func(_ context.Context, m pubsub.Message) error {
		if messages = append(messages, m); len(messages) == count {
			cancel()
		}
		return nil
	})
	require.ErrorIs(t, err, context.Canceled)
	return messages
}
