package tcp_test

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"net"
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
