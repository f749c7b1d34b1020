package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"time"
)

// A serverConfig has the limits for clients. All fields are required.
type serverConfig struct {
	maxClients     int
	idleTimeout    time.Duration // for the next bytes of a client
	writeTimeout   time.Duration // for a client to accept a reply
	commandTimeout time.Duration
	drainTimeout   time.Duration // for the clients to disconnect at a shutdown
}

func defaultServerConfig() serverConfig {
	return serverConfig{
		maxClients:     1000,
		idleTimeout:    5 * time.Minute,
		writeTimeout:   10 * time.Second,
		commandTimeout: 2 * time.Second,
		drainTimeout:   time.Second,
	}
}

// A server accepts Redis clients. Each client has its own goroutine, which executes the
// commands of the client one after the other.
type server struct {
	config   serverConfig
	listener net.Listener
	commands *commands

	ctx         context.Context // of all commands; close cancels it
	cancel      context.CancelFunc
	reading     context.Context // ends when the server takes no more commands
	stopReading context.CancelFunc
	goroutines  sync.WaitGroup

	clients  connections
	accepted atomic.Int64
	rejected atomic.Int64 // because of maxClients
	executed atomic.Int64 // commands
}

func newServer(config serverConfig) *server {
	s := &server{config: config, clients: connections{limit: config.maxClients}}
	s.ctx, s.cancel = context.WithCancel(context.Background())
	s.reading, s.stopReading = context.WithCancel(s.ctx)
	return s
}

// start accepts clients until close. The server closes the listener.
func (s *server) start(l net.Listener, c *commands) {
	s.listener, s.commands = l, c
	s.goroutines.Go(s.acceptClients)
}

// shutdown refuses new connections, and serves the present ones for drainTimeout. Then it takes
// no more commands, but replies to those that are running.
func (s *server) shutdown() {
	_ = s.listener.Close()
	defer time.AfterFunc(s.config.drainTimeout, s.stopReading).Stop()
	defer time.AfterFunc(s.config.drainTimeout+s.config.commandTimeout+lingerTimeout, s.cancel).Stop()
	s.goroutines.Wait()
}

// close closes all connections, and returns when all goroutines have ended.
func (s *server) close() {
	s.cancel()
	_ = s.listener.Close()
	s.goroutines.Wait()
}

func (s *server) acceptClients() {
	for {
		conn, err := s.listener.Accept()
		switch {
		case errors.Is(err, net.ErrClosed):
			return
		case err != nil: // for example, because the process has too many open files
			select {
			case <-time.After(100 * time.Millisecond):
			case <-s.ctx.Done():
			}
		default:
			host, _, _ := net.SplitHostPort(conn.RemoteAddr().String())
			s.addClient(&connection{Conn: conn, host: host})
		}
	}
}

func (s *server) addClient(conn *connection) {
	if evicted := s.clients.add(conn); evicted != nil {
		s.rejected.Add(1)
		defer evicted.Close()
		if evicted == conn {
			_, _ = io.WriteString(conn, "-ERR max number of clients reached\r\n")
			return
		}
	}
	id := s.accepted.Add(1)
	s.goroutines.Go(func() { s.serveClient(conn, &client{ctx: s.ctx, id: id}) })
}

func (s *server) serveClient(conn *connection, client *client) {
	defer s.clients.remove(conn)
	defer conn.Close()
	stop := context.AfterFunc(s.ctx, func() { _ = conn.Close() })
	defer stop()
	keepDeadline := context.AfterFunc(s.reading, func() { _ = conn.SetReadDeadline(time.Now()) })
	defer keepDeadline()

	c := &clientConn{Conn: conn.Conn, config: s.config, reading: s.reading}
	c.replies = bufio.NewWriter(c)
	commands := bufio.NewReaderSize(c, maxLine)
	for !client.quit {
		args, err := readCommand(commands)
		if s.reading.Err() != nil {
			c.linger()
			return
		}
		if tooLarge, ok := errors.AsType[sizeError](err); ok {
			if _, err = c.replies.Write(client.reject(tooLarge.reply)); err == nil {
				err = tooLarge.skipRest(commands)
			}
			if err == nil {
				continue
			}
		}
		if mistake, ok := errors.AsType[protocolError](err); ok {
			fmt.Fprintf(c.replies, "-ERR %v\r\n", mistake)
			c.linger()
			return
		}
		if err != nil {
			return
		}
		conn.used.Store(true)
		if _, err := c.replies.Write(s.execute(client, args)); err != nil {
			return
		}
	}
	_ = c.replies.Flush()
}

func (s *server) execute(client *client, args [][]byte) (reply []byte) {
	s.executed.Add(1)
	ctx, cancel := context.WithTimeout(s.ctx, s.config.commandTimeout)
	defer cancel()
	return s.commands.execute(ctx, client, args)
}

// A clientConn is a connection with timeouts, and with a buffer for replies.
type clientConn struct {
	net.Conn
	config  serverConfig
	reading context.Context // see server
	replies *bufio.Writer
}

// Read sends the replies in the buffer first, because the client may wait for them. So the
// replies to many commands that arrive together are sent together.
func (c *clientConn) Read(p []byte) (int, error) {
	if err := c.replies.Flush(); err != nil {
		return 0, err
	}
	if err := c.SetReadDeadline(time.Now().Add(c.config.idleTimeout)); err != nil {
		return 0, err
	}
	if err := c.reading.Err(); err != nil { // checked last, because a shutdown also sets the deadline
		return 0, err
	}
	return c.Conn.Read(p)
}

func (c *clientConn) Write(p []byte) (int, error) {
	if err := c.SetWriteDeadline(time.Now().Add(c.config.writeTimeout)); err != nil {
		return 0, err
	}
	return c.Conn.Write(p)
}

const lingerTimeout = time.Second

// linger sends the last replies before the server closes the connection. It also reads what the
// client still sends, for at most lingerTimeout. Otherwise the operating system would reset the
// connection, and the client might not receive the replies.
func (c *clientConn) linger() {
	if c.replies.Flush() != nil {
		return
	}
	tcp, ok := c.Conn.(*net.TCPConn)
	if !ok || tcp.CloseWrite() != nil || tcp.SetReadDeadline(time.Now().Add(lingerTimeout)) != nil {
		return
	}
	_, _ = io.CopyN(io.Discard, tcp, 1<<20)
}
