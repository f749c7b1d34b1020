package main

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// startMemoryServer starts a server with a memoryStore, and returns its address.
func startMemoryServer(t *testing.T, config serverConfig) (*server, string) {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	s := newServer(config)
	s.start(l, newMemoryCommands())
	t.Cleanup(s.close)
	return s, l.Addr().String()
}

// A rawClient sends and receives the bytes of the protocol.
type rawClient struct {
	net.Conn
	t *testing.T
	r *bufio.Reader
}

func connect(t *testing.T, address string) *rawClient {
	t.Helper()
	conn, err := net.Dial("tcp", address)
	require.NoError(t, err)
	t.Cleanup(func() { _ = conn.Close() })
	require.NoError(t, conn.SetDeadline(time.Now().Add(10*time.Second)))
	return &rawClient{conn, t, bufio.NewReader(conn)}
}

func (c *rawClient) send(s string) {
	c.t.Helper()
	_, err := io.WriteString(c, s)
	require.NoError(c.t, err)
}

func (c *rawClient) readLine() string {
	c.t.Helper()
	s, err := c.r.ReadString('\n')
	require.NoError(c.t, err)
	return strings.TrimSuffix(s, "\r\n")
}

// requireClosed fails the test unless the server has closed the connection.
func (c *rawClient) requireClosed() {
	c.t.Helper()
	rest, err := io.ReadAll(c.r)
	require.NoError(c.t, err)
	require.Empty(c.t, rest)
}

func TestServerRepliesInOrder(t *testing.T) {
	_, address := startMemoryServer(t, defaultServerConfig())
	client := connect(t, address)
	const n = 500
	go func() {
		for i := range n {
			fmt.Fprintf(client, "*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$4\r\n%04d\r\n*2\r\n$3\r\nGET\r\n$1\r\nk\r\n", i)
		}
	}()
	for i := range n {
		require.Equal(t, "+OK", client.readLine())
		require.Equal(t, "$4", client.readLine())
		require.Equal(t, fmt.Sprintf("%04d", i), client.readLine())
	}
}

func TestServerReadsCommandsByteByByte(t *testing.T) {
	_, address := startMemoryServer(t, defaultServerConfig())
	client := connect(t, address)
	for _, b := range []byte("*2\r\n$4\r\nECHO\r\n$3\r\na\r\n\r\nPING\r\n") {
		_, err := client.Write([]byte{b})
		require.NoError(t, err)
	}
	require.Equal(t, "$3", client.readLine())
	require.Equal(t, "a", client.readLine())
	require.Empty(t, client.readLine())
	require.Equal(t, "+PONG", client.readLine())
}

func TestServerRejectsWrongFormats(t *testing.T) {
	_, address := startMemoryServer(t, defaultServerConfig())
	for _, c := range []struct{ input, want string }{
		{"*1\r\n$9223372036854775807\r\n", "-ERR Protocol error: invalid bulk length"},
		{"*9223372036854775807\r\n", "-ERR Protocol error: invalid multibulk length"},
		{"*1\r\n!4\r\nPING\r\n", "-ERR Protocol error: expected '$', got '!'"},
		{"ECHO \"a\r\n", "-ERR Protocol error: unbalanced quotes in request"},
		{strings.Repeat("x", 20<<10), "-ERR Protocol error: too big inline request"},
	} {
		client := connect(t, address)
		client.send("PING\r\n" + c.input)
		require.Equal(t, "+PONG", client.readLine(), "%.40q", c.input)
		require.Equal(t, c.want, client.readLine(), "%.40q", c.input)
		client.requireClosed()
	}
	client := connect(t, address)
	client.send("PING\r\n")
	require.Equal(t, "+PONG", client.readLine())
}

// A command that is too large gets an error with the limit, and the connection stays open.
func TestServerRepliesToLargeCommands(t *testing.T) {
	_, address := startMemoryServer(t, defaultServerConfig())
	client := connect(t, address)
	set := func(size int) string {
		return fmt.Sprintf("*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$%d\r\n%s\r\n", size, strings.Repeat("x", size))
	}
	for _, c := range []struct{ command, want string }{
		{set(maxValue), "+OK"},
		{set(maxValue + 1), "-ERR a value has at most 61408 bytes, this one has 61409"},
		{set(maxCommand), "-ERR a command has at most 327680 bytes, and a value 61408"},
		{set(5_000_000), "-ERR a command has at most 327680 bytes, and a value 61408"},
		{"*1025\r\n$3\r\nDEL\r\n" + strings.Repeat("$1\r\nk\r\n", 1024), "-ERR a command has at most 1024 arguments, this one has 1025"},
	} {
		client.send(c.command + "PING\r\n")
		require.Equal(t, c.want, client.readLine())
		require.Equal(t, "+PONG", client.readLine())
	}

	// EXEC does not do the other commands of the transaction.
	client.send("MULTI\r\nSET k 1\r\n" + set(5_000_000) + "EXEC\r\nSTRLEN k\r\n")
	require.Equal(t, "+OK", client.readLine())
	require.Equal(t, "+QUEUED", client.readLine())
	require.Contains(t, client.readLine(), "-ERR a command has at most")
	require.Contains(t, client.readLine(), "-EXECABORT")
	require.Equal(t, ":61408", client.readLine())
}

func TestServerIgnoresCommandsAfterQuit(t *testing.T) {
	_, address := startMemoryServer(t, defaultServerConfig())
	client := connect(t, address)
	client.send("SET k 1\r\nQUIT\r\nSET k 2\r\n")
	require.Equal(t, "+OK", client.readLine())
	require.Equal(t, "+OK", client.readLine())
	client.requireClosed()

	client = connect(t, address)
	client.send("GET k\r\n")
	require.Equal(t, "$1", client.readLine())
	require.Equal(t, "1", client.readLine())
}

func TestServerLimitsClients(t *testing.T) {
	config := defaultServerConfig()
	config.maxClients = 2
	s, address := startMemoryServer(t, config)
	first, second := connect(t, address), connect(t, address)
	for _, client := range []*rawClient{first, second} {
		client.send("PING\r\n")
		require.Equal(t, "+PONG", client.readLine())
	}
	third := connect(t, address)
	require.Equal(t, "-ERR max number of clients reached", third.readLine())
	third.requireClosed()
	require.EqualValues(t, 1, s.rejected.Load())

	first.send("QUIT\r\n")
	require.Equal(t, "+OK", first.readLine())
	first.requireClosed()
	require.Eventually(t, func() bool { return s.clients.count() == 1 }, 5*time.Second, time.Millisecond)
	fourth := connect(t, address)
	fourth.send("PING\r\n")
	require.Equal(t, "+PONG", fourth.readLine())
}

func TestSilentConnectionsKeepNoClientOut(t *testing.T) {
	config := defaultServerConfig()
	config.maxClients = 2
	_, address := startMemoryServer(t, config)
	oldest, _ := connect(t, address), connect(t, address)
	client := connect(t, address)
	client.send("PING\r\n")
	require.Equal(t, "+PONG", client.readLine())
	oldest.requireClosed()
}

func TestOneHostKeepsNoOtherOut(t *testing.T) {
	s := connections{limit: 4}
	var evicted []string
	for _, host := range []string{"a", "a", "a", "a", "b", "a", "b", "b", "c", "c"} {
		c := &connection{host: host}
		if e := s.add(c); e != nil {
			evicted = append(evicted, e.host)
		}
		c.used.Store(true)
	}
	require.Equal(t, []string{"a", "a", "a", "b", "b", "c"}, evicted)
}

func TestServerRunsNoCommandInARequestOfHTTP(t *testing.T) {
	_, address := startMemoryServer(t, defaultServerConfig())
	for _, head := range []string{"POST / HTTP/1.1\r\n", "PUT / HTTP/1.1\r\nhost: localhost\r\n"} {
		browser := connect(t, address)
		browser.send(head + "\r\nSET k v\r\n")
		replies, err := io.ReadAll(browser.r)
		require.NoError(t, err)
		require.NotContains(t, string(replies), "+OK")
	}
	client := connect(t, address)
	client.send("EXISTS k\r\n")
	require.Equal(t, ":0", client.readLine())
}

// The server disconnects a client that does not read its replies. Other clients do not wait
// for it.
func TestServerDisconnectsClientsThatDoNotRead(t *testing.T) {
	config := defaultServerConfig()
	config.writeTimeout = 100 * time.Millisecond
	s, address := startMemoryServer(t, config)
	other := connect(t, address)
	other.send("*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$50000\r\n" + strings.Repeat("x", 50_000) + "\r\n")
	require.Equal(t, "+OK", other.readLine())

	slow := connect(t, address)
	slow.send(strings.Repeat("GET k\r\n", 2000)) // 100 MB of replies
	for s.clients.count() > 1 {
		other.send("PING\r\n")
		require.Equal(t, "+PONG", other.readLine())
	}
}

func TestServerCloseDisconnectsClients(t *testing.T) {
	s, address := startMemoryServer(t, defaultServerConfig())
	client := connect(t, address)
	client.send("PING\r\n")
	require.Equal(t, "+PONG", client.readLine())
	s.close()
	_, err := client.r.ReadByte()
	require.Error(t, err)
	_, err = net.Dial("tcp", address)
	require.Error(t, err)
}

func TestShutdownRepliesToTheRunningCommandAndBeginsNoOther(t *testing.T) {
	config := defaultServerConfig()
	config.drainTimeout, config.commandTimeout = 0, time.Minute
	s, commands, running := newServer(config), newMemoryCommands(), make(chan struct{})
	commands.byName["slow"] = command{run: func(r *request) error {
		close(running)
		<-s.reading.Done()
		r.replyOK()
		return r.ctx.Err()
	}}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	s.start(l, commands)
	defer s.close()
	idle, busy := connect(t, l.Addr().String()), connect(t, l.Addr().String())
	busy.send("SLOW\r\nSET k v\r\n")
	<-running
	go s.shutdown()
	require.Equal(t, "+OK", busy.readLine())
	busy.requireClosed()
	idle.requireClosed()
	require.EqualValues(t, 1, s.executed.Load())
}
