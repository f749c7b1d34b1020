package process

import (
	"bufio"
	"context"
	"fmt"
	"os"
	"os/signal"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"
)

func TestMain(m *testing.M) {
	if !IsChild() {
		goleak.VerifyTestMain(m)
		return
	}
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	fmt.Fprintln(os.Stderr, "started")
	<-WithParent(ctx).Done()
}

func startChild(t *testing.T) *Process {
	r, w, err := os.Pipe()
	require.NoError(t, err)
	defer r.Close()
	defer w.Close()
	p, err := Start(w)
	require.NoError(t, err)
	t.Cleanup(p.Kill)
	_, err = bufio.NewReader(r).ReadString('\n')
	require.NoError(t, err)
	return p
}

func TestStopIsGraceful(t *testing.T) { require.NoError(t, startChild(t).Stop(t.Context())) }

func TestKillIsNot(t *testing.T) {
	p := startChild(t)
	p.Kill()
	require.Error(t, p.Wait())
}

func TestChildEndsWithItsParent(t *testing.T) {
	p := startChild(t)
	require.NoError(t, p.stdin.Close()) // as the operating system does when this process ends
	require.NoError(t, p.Wait())
}
