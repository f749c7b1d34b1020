package kv

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// replyTimeout is how long a client waits for a reply. The servers return a timeout
// error earlier than that.
const replyTimeout = 2 * time.Second

// A connection sends one Redis command at a time, and never retries. It is not safe for
// concurrent use.
type connection struct {
	net.Conn
	reader  *bufio.Reader
	timeout time.Duration // for a reply
}

// A replyError is an error reply of a server.
type replyError string

func (e replyError) Error() string { return string(e) }

var (
	errNull    = errors.New("null reply") // for example to GET, if the key does not exist
	errNotSent = errors.New("the command was not sent")
)

func dial(address string) (*connection, error) {
	conn, err := net.DialTimeout("tcp", address, replyTimeout)
	if err != nil {
		return nil, err
	}
	return &connection{conn, bufio.NewReader(conn), replyTimeout}, nil
}

func mustDial(t *testing.T, address string) *connection {
	t.Helper()
	c, err := dial(address)
	require.NoError(t, err)
	t.Cleanup(func() { _ = c.Close() })
	return c
}

// do sends a command and returns its reply. After an error other than errNull or a
// replyError, the connection must not be used again.
func (c *connection) do(args ...string) (string, error) {
	request := appendCommand(nil, args...)
	if err := c.SetDeadline(time.Now().Add(c.timeout)); err != nil {
		return "", err
	}
	if _, err := c.Write(request); err != nil {
		return "", err
	}
	return c.readReply()
}

func appendCommand(request []byte, args ...string) []byte {
	request = fmt.Appendf(request, "*%d\r\n", len(args))
	for _, arg := range args {
		request = fmt.Appendf(request, "$%d\r\n%s\r\n", len(arg), arg)
	}
	return request
}

// readReply reads a reply of any type except an array.
func (c *connection) readReply() (string, error) {
	line, err := c.reader.ReadString('\n')
	if err != nil {
		return "", err
	}
	line = strings.TrimSuffix(line, "\r\n")
	if line == "" {
		return "", errors.New("the reply is an empty line")
	}
	switch line[0] {
	case '+', ':':
		return line[1:], nil
	case '-':
		return "", replyError(line[1:])
	case '$':
		n, err := strconv.Atoi(line[1:])
		if err != nil || n < -1 || n > 1<<20 {
			return "", fmt.Errorf("invalid length in reply %q", line)
		}
		if n < 0 {
			return "", errNull
		}
		b := make([]byte, n+2)
		_, err = io.ReadFull(c.reader, b)
		return string(b[:n]), err
	}
	return "", fmt.Errorf("invalid reply %q", line)
}

// A client has one connection to each server that it uses. It dials again after a
// connection has failed, but never repeats a command. It is not safe for concurrent use.
type client struct {
	servers     []*server
	connections map[*server]*connection
	failing     map[*server]bool // the last command failed
}

// newClient returns a client. The servers are those that randomServer chooses from.
func newClient(servers ...*server) *client {
	return &client{servers: servers, connections: map[*server]*connection{}, failing: map[*server]bool{}}
}

// randomServer rarely returns a failing server, because the next command to it may take
// replyTimeout, too.
func (c *client) randomServer(random *rand.Rand) *server {
	for {
		if s := c.servers[random.IntN(len(c.servers))]; !c.failing[s] || random.IntN(100) == 0 {
			return s
		}
	}
}

// do sends a command to a server and returns the reply. The error is errNotSent if there
// is no connection, errNull, or a replyError. After any other error the server may have
// executed the command or not.
func (c *client) do(s *server, args ...string) (string, error) {
	reply, err := c.send(s, args...)
	c.failing[s] = err != nil && !errors.Is(err, errNull)
	return reply, err
}

func (c *client) send(s *server, args ...string) (string, error) {
	conn := c.connections[s]
	if conn == nil {
		var err error
		if conn, err = dial(s.clientAddress); err != nil {
			return "", fmt.Errorf("%w: %w", errNotSent, err)
		}
		c.connections[s] = conn
	}
	reply, err := conn.do(args...)
	if _, replied := errors.AsType[replyError](err); err != nil && !replied && !errors.Is(err, errNull) {
		delete(c.connections, s)
		_ = conn.Close()
	}
	return reply, err
}

func (c *client) close() {
	for _, conn := range c.connections {
		_ = conn.Close()
	}
}

// do sends one command on a new connection.
func (s *server) do(args ...string) (string, error) {
	c := newClient()
	defer c.close()
	return c.do(s, args...)
}
