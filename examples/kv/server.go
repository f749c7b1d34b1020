package main

import (
	"context"
	"errors"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"
)

// A serverConfig has the limits for clients. All fields are required.
type serverConfig struct {
	maxClients     int
	maxUnread      int64         // bytes of replies that wait for their clients, in total
	writeTimeout   time.Duration // for a client to accept a reply
	commandTimeout time.Duration
	drainTimeout   time.Duration // for the clients to disconnect at a shutdown
}

func defaultServerConfig() serverConfig {
	return serverConfig{
		maxClients:     1000,
		maxUnread:      24 << 20,
		writeTimeout:   10 * time.Second,
		commandTimeout: 2 * time.Second,
		drainTimeout:   time.Second,
	}
}

// A server accepts Redis clients. Each client has its own goroutine, which executes the
// commands of the client in their order.
type server struct {
	config   serverConfig
	listener net.Listener
	commands *commands

	ctx         context.Context // of all commands; close cancels it
	cancel      context.CancelFunc
	reading     context.Context // ends when the server takes no more commands
	stopReading context.CancelFunc
	goroutines  sync.WaitGroup

	clients   connections
	replyRoom *semaphore.Weighted // see maxUnread
	overtime  *overtime
	accepted  atomic.Int64
	rejected  atomic.Int64 // because of maxClients
	executed  atomic.Int64 // commands
}

func newServer(config serverConfig) *server {
	s := &server{config: config, clients: connections{limit: config.maxClients}, replyRoom: semaphore.NewWeighted(config.maxUnread)}
	s.ctx, s.cancel = context.WithCancel(context.Background())
	s.reading, s.stopReading = context.WithCancel(s.ctx)
	s.overtime = &overtime{parent: s.ctx, reading: s.reading, timeout: config.commandTimeout}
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
	s.goroutines.Go(func() { s.serveClient(conn, &client{ctx: s.ctx, id: id, overtime: s.overtime}) })
}

func (s *server) serveClient(conn *connection, client *client) {
	defer s.clients.remove(conn)
	defer conn.Close()
	stop := context.AfterFunc(s.ctx, func() { _ = conn.Close() })
	defer stop()
	keepDeadline := context.AfterFunc(s.reading, func() { _ = conn.SetReadDeadline(time.Now()) })
	defer keepDeadline()

	c := &clientConn{
		conn: conn, reading: s.reading, executed: &s.executed,
		deadline: commandDeadline{parent: s.ctx, timeout: s.config.commandTimeout},
		pipeline: pipeline{commands: s.commands, client: client},
		writer:   replyWriter{conn: conn.Conn, direct: newDirectWriter(conn.Conn), timeout: s.config.writeTimeout, room: s.replyRoom},
	}
	c.serve()
}
