package tcp_test

import (
	"bytes"
	"context"
	"fmt"
	stdlog "log"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/transport/tcp"
)

// A blockedLog takes no line until it is opened.
type blockedLog struct {
	opened chan struct{}
	text   bytes.Buffer
}

func (l *blockedLog) Write(line []byte) (int, error) {
	<-l.opened
	return l.text.Write(line)
}

func TestSlowLogMissesNoEvent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var network pipeNetwork
		c, log := newCluster(t, plain), &blockedLog{opened: make(chan struct{})}
		a := c.join("a", network.attach("a", tcp.Config{Logger: slog.New(slog.NewTextHandler(log, nil))}))
		for range 3 {
			b := c.join("b", network.attach("b", tcp.Config{}))
			require.NoError(t, call(t, b, "a"))
			require.NoError(t, b.Close())
			synctest.Wait()
		}
		close(log.opened)
		require.NoError(t, a.Close())
		require.Equal(t, 3, strings.Count(log.text.String(), "peer connected"))
		require.Equal(t, 3, strings.Count(log.text.String(), "peer disconnected"))
	})
}

func TestLastingFailureIsOneWarningInTenMinutes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var network pipeNetwork
		var log bytes.Buffer
		c := newCluster(t, plain)
		logger := slog.New(slog.NewTextHandler(&log, &slog.HandlerOptions{Level: slog.LevelWarn}))
		port, isDown := 40_000, false
		dial := func(ctx context.Context, addr string) (net.Conn, error) {
			if port++; isDown {
				return nil, fmt.Errorf("no route from port %d", port)
			}
			return network.dial(ctx, addr)
		}
		a := c.join("a", network.attach("a", tcp.Config{Logger: logger, Dial: dial}))
		warningsIn := func(length time.Duration) int {
			log.Reset()
			for range length / (3 * time.Second) {
				require.Error(t, call(t, a, "b"))
				time.Sleep(3 * time.Second)
			}
			synctest.Wait()
			return strings.Count(log.String(), "level=WARN")
		}

		c.join("successor", network.attach("successor", tcp.Config{Logger: logger}))
		c.setAddress("b", "successor")
		require.Equal(t, 2, warningsIn(9*time.Minute), "one on each side")
		require.Equal(t, 2, warningsIn(9*time.Minute), "the reminders")
		isDown = true
		require.Equal(t, 1, warningsIn(time.Minute), "another cause")

		isDown = false
		b := c.join("b", network.attach("b", tcp.Config{}))
		require.NoError(t, call(t, a, "b"))
		require.NoError(t, b.Close())
		synctest.Wait()
		isDown = true
		require.Equal(t, 1, warningsIn(time.Minute), "another outage")
	})
}

func TestWithoutALoggerOnlyFailuresGoToTheDefault(t *testing.T) {
	var log bytes.Buffer
	defer stdlog.SetFlags(stdlog.Flags()) // slog.SetDefault changes package log, too
	defer stdlog.SetOutput(stdlog.Writer())
	defer slog.SetDefault(slog.Default())
	slog.SetDefault(slog.New(slog.NewTextHandler(&log, &slog.HandlerOptions{Level: slog.LevelDebug})))
	synctest.Test(t, func(t *testing.T) {
		var network pipeNetwork
		c := newCluster(t, plain)
		a, b := c.join("a", network.attach("a", tcp.Config{})), c.join("b", network.attach("b", tcp.Config{}))
		for range 2 {
			require.NoError(t, call(t, a, "b"))
			time.Sleep(6 * time.Minute) // the idle connection closes
		}
		require.NoError(t, b.Close())
		synctest.Wait()
		require.Empty(t, log.String())

		for range 500 {
			require.Error(t, call(t, a, "b"))
			time.Sleep(time.Second)
		}
		require.NoError(t, a.Close())
		require.Equal(t, 1, strings.Count(log.String(), "\n"), log.String())
		require.Contains(t, log.String(), `level=WARN msg="tcp: dial failed" node=a peer=b`)
	})
}

func TestFailedDialIsRepeatedWhileTheLogBlocks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var network pipeNetwork
		c, log := newCluster(t, plain), &blockedLog{opened: make(chan struct{})}
		logger := slog.New(slog.NewTextHandler(log, &slog.HandlerOptions{Level: slog.LevelWarn}))
		a := c.join("a", network.attach("a", tcp.Config{Logger: logger}))
		time.AfterFunc(time.Hour, func() { close(log.opened) })
		start := time.Now()
		c.setAddress("b", "b")
		require.Error(t, call(t, a, "b"))
		c.join("b", network.attach("b", tcp.Config{}))
		time.Sleep(time.Minute)
		require.NoError(t, call(t, a, "b"))
		require.Less(t, time.Since(start), time.Hour)
		require.NoError(t, a.Close())
		require.Contains(t, log.text.String(), "dial failed", "Close waits for the logger")
	})
}

func TestCertificatesAreReadWhileTheLogBlocks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir, log := t.TempDir(), &blockedLog{opened: make(chan struct{})}
		c, err := newCluster(t, mutualTLS).authority.Issue("a")
		require.NoError(t, err)
		writeFiles(t, dir, c)
		config, err := tcp.LoadTLS(dir, slog.New(slog.NewTextHandler(log, nil)))
		require.NoError(t, err)
		require.NoError(t, os.Remove(filepath.Join(dir, "node.key")))
		start := time.Now()
		for range 3 {
			_, err = config.GetConfigForClient(nil)
			require.NoError(t, err)
		}
		require.Equal(t, time.Second, time.Since(start))
		close(log.opened)
		synctest.Wait()
		require.Contains(t, log.text.String(), "the old certificates stay in use")
	})
}
