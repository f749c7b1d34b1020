package main

import (
	"context"
	"net"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/jackc/pgx/v5"
)

// A link leads from nodes in virtual time to a real PostgreSQL. The clock stands still while a node
// waits for the real server, so a busy machine causes no timeout.
type link struct {
	mu    sync.Mutex
	state linkState
	conns []*linkConn
}

type linkState int

const (
	working linkState = iota
	refusing
	silent
	demoted // new connections reach a standby, and stay there
)

const roundTrip = 4 * time.Millisecond

// set breaks the open connections for good unless the state is working, as a failover does.
func (l *link) set(state linkState) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.state = state
	if state == working {
		return
	}
	for _, c := range l.conns {
		c.broken.Store(true)
		if state != silent {
			_ = c.farEnd.Close()
		}
	}
}

// beforeConnect makes a new connection read-only while the primary is demoted.
func (l *link) beforeConnect(_ context.Context, config *pgx.ConnConfig) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.state == demoted {
		config.RuntimeParams["default_transaction_read_only"] = "on"
	}
	return nil
}

func (l *link) dial(_ context.Context, network, address string) (net.Conn, error) {
	time.Sleep(roundTrip)
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.state == refusing {
		return nil, syscall.ECONNREFUSED
	}
	server, err := net.Dial(network, address)
	if err != nil {
		return nil, err
	}
	c := &linkConn{server: server}
	c.Conn, c.farEnd = net.Pipe()
	c.broken.Store(l.state == silent)
	l.conns = append(l.conns, c)
	return c, nil
}

// A linkConn talks to the server until it breaks. Then it drops what is written, and reads from a
// pipe that stays empty. Only the pipe gets the deadlines, because they are in virtual time.
type linkConn struct {
	net.Conn
	farEnd net.Conn
	server net.Conn
	broken atomic.Bool
}

func (c *linkConn) Read(p []byte) (int, error) {
	if c.broken.Load() {
		return c.Conn.Read(p)
	}
	return c.server.Read(p)
}

func (c *linkConn) Write(p []byte) (int, error) {
	time.Sleep(roundTrip)
	if c.broken.Load() {
		return len(p), nil
	}
	return c.server.Write(p)
}

// RemoteAddr is where pgx sends the request to cancel a statement.
func (c *linkConn) RemoteAddr() net.Addr { return c.server.RemoteAddr() }

func (c *linkConn) Close() error {
	_ = c.Conn.Close()
	return c.server.Close()
}
