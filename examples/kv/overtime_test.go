package main

import (
	"bufio"
	"io"
	"net"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/quorum"
	"github.com/parley-go/parley/ring"
	"github.com/parley-go/parley/transport/mem"
)

// A delayedStorage takes its time for each read.
type delayedStorage struct {
	quorum.Storage
	delay atomic.Int64
}

func (s *delayedStorage) Get(key string) (quorum.Record, error) {
	time.Sleep(time.Duration(s.delay.Load()))
	return s.Storage.Get(key)
}

// unusedListener lets a server shut down that has only pipes.
type unusedListener struct{ net.Listener }

func (unusedListener) Close() error { return nil }

const keysOfSlowServer = 3 * quorum.MaxList

// startSlowServer returns a server with three pages of keys. A page takes 16 times the delay.
func startSlowServer(t *testing.T, delay time.Duration) *server {
	members, err := ring.New(ring.Config{}, ringNodes([]string{"a"})...)
	require.NoError(t, err)
	transport, err := mem.NewNetwork().Join("a")
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, transport.Close()) })
	storage := &delayedStorage{Storage: quorum.NewMemory()}
	store, err := quorum.Start(quorum.Config{Transport: transport, Ring: members, Storage: storage, N: 1})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, store.Close()) })
	keys := &quorumStore{store: store, cursors: &cursors{}}
	require.NoError(t, keys.waitReady(t.Context()))
	for i := range keysOfSlowServer {
		require.NoError(t, keys.put(t.Context(), strconv.Itoa(i), item{}))
	}
	storage.delay.Store(int64(delay))
	s := newServer(defaultServerConfig())
	s.listener, s.commands = unusedListener{}, newCommands(keys, nil)
	t.Cleanup(s.close)
	return s
}

// sendOverPipe sends commands from a new client, and returns a function that reads the next reply.
func sendOverPipe(t *testing.T, s *server, commands string) (nextLine func() string) {
	near, far := net.Pipe()
	s.addClient(&connection{Conn: far})
	_, err := io.WriteString(near, commands)
	require.NoError(t, err)
	synctest.Wait()
	replies := bufio.NewReader(near)
	return func() string {
		line, err := replies.ReadString('\n')
		require.NoError(t, err)
		return line
	}
}

func TestOneDBSIZEAtATimeOutlastsTheTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := startSlowServer(t, 100*time.Millisecond)
		first := sendOverPipe(t, s, "DBSIZE\r\n")
		second := sendOverPipe(t, s, "DBSIZE\r\n")
		require.Contains(t, second(), "took longer than -timeout, and ended after 1000 keys")
		require.Equal(t, ":3000\r\n", first())
		third := sendOverPipe(t, s, "DBSIZE\r\n")
		require.Equal(t, ":3000\r\n", third())
	})
}

func TestDBSIZEInAPipelineKeepsTheTimeout(t *testing.T) {
	for name, commands := range map[string][]string{
		"first":                {"DBSIZE", "PING"},
		"behind a write":       {"SET key value", "DBSIZE"},
		"behind a large reply": {"ECHO " + strings.Repeat("x", 9000), "DBSIZE"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := startSlowServer(t, 100*time.Millisecond)
				nextLine := sendOverPipe(t, s, strings.Join(commands, "\r\n")+"\r\n")
				line := nextLine()
				for !strings.HasPrefix(line, "-") && !strings.HasPrefix(line, ":") {
					line = nextLine()
				}
				require.Contains(t, line, "took longer than -timeout")
			})
		})
	}
}

func TestDBSIZEAfterAPipelineOutlastsTheTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := startSlowServer(t, 100*time.Millisecond)
		near, far := net.Pipe()
		s.addClient(&connection{Conn: far})
		for _, step := range []struct{ commands, want string }{
			{"PING\r\nPING\r\n", "+PONG\r\n+PONG\r\n"},
			{"DBSIZE\r\n", ":3000\r\n"},
		} {
			_, err := io.WriteString(near, step.commands)
			require.NoError(t, err)
			got := make([]byte, len(step.want))
			_, err = io.ReadFull(near, got)
			require.NoError(t, err)
			require.Equal(t, step.want, string(got))
		}
	})
}

func TestCommandsBehindDBSIZERunAfterTheirClientHasLeft(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := startSlowServer(t, time.Millisecond)
		near, far := net.Pipe()
		s.addClient(&connection{Conn: far})
		_, err := io.WriteString(near, "DBSIZE\r\nDBSIZE\r\nSET late value\r\n")
		require.NoError(t, err)
		require.NoError(t, near.Close())
		time.Sleep(time.Second)
		require.Equal(t, ":1\r\n", sendOverPipe(t, s, "EXISTS late\r\n")())
	})
}

func TestEachPageOfDBSIZEEndsWithinTheTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := startSlowServer(t, time.Second)
		began := time.Now()
		require.Regexp(t, "^-NOQUORUM ", sendOverPipe(t, s, "DBSIZE\r\n")())
		require.LessOrEqual(t, time.Since(began), s.config.commandTimeout+time.Second)
	})
}

func TestAShutdownEndsALongDBSIZEAndSendsItsReply(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := startSlowServer(t, 100*time.Millisecond)
		nextLine := sendOverPipe(t, s, "DBSIZE\r\n")
		go s.shutdown()
		require.Regexp(t, "^-NOQUORUM ", nextLine())
	})
}
