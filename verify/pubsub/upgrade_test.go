package pubsub_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/pubsub"
	"github.com/parley-go/parley/retry"
	"github.com/parley-go/parley/transport/tcp"
)

// buildReleased builds these tests with the last release, and returns the path of the program. So a file
// that uses a newer name needs the build constraint !at_COMMIT, with the commit of that release.
func buildReleased(t *testing.T) string {
	list, err := os.ReadFile("../../.ci/releases")
	require.NoError(t, err)
	releases := strings.Fields(string(list))
	releasedCommit := releases[len(releases)-1]
	dir := t.TempDir()
	archive, err := exec.Command("git", "-C", "../..", "archive", releasedCommit).Output()
	if err != nil {
		t.Skipf("this test needs the git history with commit %s: %v", releasedCommit, err)
	}
	require.NoError(t, os.CopyFS(filepath.Join(dir, "verify", "peer"), os.DirFS(".")))
	program := filepath.Join(dir, "program")
	build := exec.Command("go", "-C", "verify", "test", "-c", "-trimpath", "-tags", "at_"+releasedCommit, "-o", program, "./peer")
	for _, cmd := range []*exec.Cmd{exec.Command("tar", "-xf", "-"), build} {
		cmd.Dir, cmd.Stdin, cmd.Env = dir, bytes.NewReader(archive), append(os.Environ(), "GOWORK=off")
		output, err := cmd.CombinedOutput()
		require.NoError(t, err, "%s", output)
	}
	return program
}

// A client of each version keeps its load running while its server is upgraded and downgraded.
func TestRollingUpgrade(t *testing.T) {
	released, current := buildReleased(t), os.Args[0]
	dir, addressDir, h := t.TempDir(), t.TempDir(), newHistory(t)
	announce := func(address string) {
		assert.NoError(t, os.WriteFile(filepath.Join(addressDir, "address"), []byte(address), 0o600))
	}
	for _, client := range []string{released, current} {
		runAndKill(t, h, client, roleClient, addressDir, h.addLine, func(context.Context) {
			for _, server := range []string{released, current, released} {
				runAndKill(t, h, server, roleServer, dir, announce, func(ctx context.Context) {
					// The first events can still be from the previous server.
					for want := h.count(handled) + 4*callers; h.count(handled) < want && ctx.Err() == nil; {
						h.waitForRandomPoint(ctx)
					}
				})
			}
		})
	}
	require.EqualValues(t, 1, h.check(dir))

	for operator, server := range map[string]string{released: current, current: released} {
		listening := make(chan struct{})
		runAndKill(t, h, server, roleServer, t.TempDir(), func(address string) { announce(address); close(listening) }, func(ctx context.Context) {
			select {
			case <-listening:
			case <-ctx.Done():
			}
			cmd := exec.CommandContext(ctx, operator, "child", roleOperator, addressDir, "")
			_, err := cmd.StdinPipe()
			require.NoError(t, err)
			output, err := cmd.CombinedOutput()
			require.NoError(t, err, "%s", output)
			require.Equal(t, "starting\n1 poison\n1 poison\nread one\nread two\n1 topic\n", string(output))
		})
	}
}

// connectToAddressIn returns a client of the server whose address is in the file "address" of dir.
func connectToAddressIn(dir string) (*pubsub.Client, error) {
	node, err := tcp.Listen("caller", "127.0.0.1:0", tcp.Config{Plaintext: true, Resolve: func(string) (string, error) {
		address, err := os.ReadFile(filepath.Join(dir, "address"))
		return string(address), err
	}})
	if err != nil {
		return nil, err
	}
	return pubsub.Connect(node, "broker")
}

// operate makes each kind of request, and prints what it receives.
func operate(ctx context.Context, client *pubsub.Client) error {
	if _, err := client.Append(ctx, topic, "key", []byte("one")); err != nil {
		return err
	}
	for _, redeliver := range []bool{true, false} {
		if err := rejectAndRemove(ctx, client, redeliver); err != nil {
			return err
		}
	}
	if _, err := client.AppendBatch(ctx, topic, []pubsub.Record{{Value: []byte("two")}}); err != nil {
		return err
	}
	for m, err := range client.Read(ctx, topic, pubsub.Oldest) {
		if err != nil {
			return err
		}
		fmt.Println("read", string(m.Value))
	}
	topics, listErr := client.ListTopics(ctx)
	fmt.Println(len(topics), "topic")
	_, redeliverErr := client.RedeliverAll(ctx, topic, group)
	_, discardErr := client.DiscardAll(ctx, topic, group)
	return errors.Join(listErr, redeliverErr, discardErr,
		client.MoveGroup(ctx, topic, group, pubsub.Oldest), client.DeleteGroup(ctx, topic, group), client.DeleteTopic(ctx, topic))
}

// rejectAndRemove turns one message into a dead letter, and then redelivers or discards it.
func rejectAndRemove(ctx context.Context, client *pubsub.Client, redeliver bool) error {
	consuming, cancel := context.WithCancel(ctx)
	defer cancel()
	err := client.Consume(consuming, topic, pubsub.Group{Name: group}, func(context.Context, pubsub.Message) error {
		cancel()
		return retry.Permanent(errors.New("poison"))
	})
	if !errors.Is(err, context.Canceled) {
		return err
	}
	status, err := client.Status(ctx, topic, group)
	if err != nil {
		return err
	}
	for d, err := range client.DeadLetters(ctx, topic, group) {
		if err != nil {
			return err
		}
		fmt.Println(status.DeadLetters, d.Reason)
		remove := d.Discard
		if redeliver {
			remove = d.Redeliver
		}
		if err := remove(ctx); err != nil {
			return err
		}
	}
	return nil
}
