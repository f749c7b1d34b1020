package pubsub_test

import (
	"bufio"
	"bytes"
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/pubsub"
)

const release2 = "0300146"

// buildPeer builds testdata/peer with release 2, and returns the path of the program.
func buildPeer(t *testing.T) string {
	dir := t.TempDir()
	archive, err := exec.Command("git", "-C", "../..", "archive", release2, "go.mod", "go.sum", "internal", "pubsub", "retry", "transport").Output()
	if err != nil {
		t.Skipf("this test needs the git history with commit %s: %v", release2, err)
	}
	require.NoError(t, os.CopyFS(dir, os.DirFS("testdata")))
	for _, cmd := range []*exec.Cmd{exec.Command("tar", "-xf", "-"), exec.Command("go", "build", "-o", "program", "./peer")} {
		cmd.Dir, cmd.Stdin, cmd.Env = dir, bytes.NewReader(archive), append(os.Environ(), "GOWORK=off")
		output, err := cmd.CombinedOutput()
		require.NoError(t, err, "%s", output)
	}
	return filepath.Join(dir, "program")
}

// A consumer of this release keeps running while its server of release 2 is killed and upgraded.
// Then a client of release 2 uses the new server.
func TestUpgradeFromRelease2(t *testing.T) {
	peer, dir, h := buildPeer(t), t.TempDir(), newHistory(t)
	ctx, cancel := context.WithTimeout(t.Context(), timeout)
	defer cancel()
	old := exec.CommandContext(ctx, peer, "broker", dir)
	_, err := old.StdinPipe()
	require.NoError(t, err)
	stdout, err := old.StdoutPipe()
	require.NoError(t, err)
	require.NoError(t, old.Start())
	lines := bufio.NewScanner(stdout)
	require.True(t, lines.Scan())
	client, address := connect(t)
	address.Store(lines.Text())

	_, err = client.Append(ctx, topic, "", nil, pubsub.ID("id"))
	require.ErrorIs(t, err, pubsub.ErrNewerFormat)
	var consuming sync.WaitGroup
	defer consuming.Wait()
	defer client.Close()
	consuming.Go(func() { assert.ErrorIs(t, consume(ctx, client, h.add), pubsub.ErrClosed) })
	appendSome := func(n int) {
		for i := range n {
			m := pubsub.Message{Key: strconv.Itoa(i % 3)}
			m.Offset, err = client.Append(ctx, topic, m.Key, nil)
			require.NoError(t, err)
			h.add(newEvent(appended, m))
		}
	}
	isSettled := func() bool {
		status, err := client.Status(ctx, topic, group)
		return err == nil && status.Unsettled() == 0
	}
	appendSome(110)
	require.Eventually(t, isSettled, timeout, 10*time.Millisecond)
	appendSome(20)
	require.NoError(t, old.Process.Kill())
	require.EqualError(t, old.Wait(), "signal: killed")

	runAndKill(t, h, roleServer, dir, func(line string) { address.Store(line) }, func(context.Context) {
		require.Eventually(t, isSettled, timeout, 10*time.Millisecond)
		appendSome(20)
		require.Eventually(t, isSettled, timeout, 10*time.Millisecond)
		output, err := exec.CommandContext(ctx, peer, "client", address.Load().(string)).CombinedOutput()
		require.NoError(t, err, "%s", output)
		require.Equal(t, "read value\n1 poison\n1 poison\n", string(output))
	})
	require.NoError(t, client.Close())
	consuming.Wait()
	h.check(dir)

	output, err := exec.CommandContext(ctx, peer, "broker", dir).CombinedOutput()
	require.Error(t, err)
	require.Contains(t, string(output), pubsub.ErrNewerFormat.Error())
}
