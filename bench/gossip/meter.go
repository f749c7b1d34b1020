package main

import (
	"context"
	"net"
	"sync"

	"github.com/parley-go/parley/transport/sim"
)

// A meter counts what a node sends: messages, and the writes on its connections.
type meter struct {
	*sim.Transport

	mu             sync.Mutex
	packets, bytes int
	contacts       map[string]bool // nodes that it has sent something to
}

func (m *meter) count(to string, bytes int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.packets++
	m.bytes += bytes
	m.contacts[to] = true
}

func (m *meter) reset() (packets, bytes, contacts int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	packets, bytes, contacts = m.packets, m.bytes, len(m.contacts)
	m.packets, m.bytes = 0, 0
	clear(m.contacts)
	return packets, bytes, contacts
}

func (m *meter) Send(to, service string, body []byte) error {
	m.count(to, len(body))
	return m.Transport.Send(to, service, body)
}

func (m *meter) dial(ctx context.Context, to, port string) (net.Conn, error) {
	conn, err := m.DialContext(ctx, "tcp", net.JoinHostPort(to, port))
	if err != nil {
		return nil, err
	}
	return &meteredConn{conn, m, to}, nil
}

func (m *meter) listen(port string) (net.Listener, error) {
	listener, err := m.Listen("tcp", ":"+port)
	if err != nil {
		return nil, err
	}
	return meteredListener{listener, m}, nil
}

// A meteredListener accepts connections whose writes are counted.
type meteredListener struct {
	net.Listener
	meter *meter
}

func (l meteredListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return &meteredConn{conn, l.meter, nameOf(conn.RemoteAddr().String())}, nil
}

// A meteredConn counts what a node writes to a connection.
type meteredConn struct {
	net.Conn
	meter *meter
	peer  string
}

func (c *meteredConn) Write(b []byte) (int, error) {
	c.meter.count(c.peer, len(b))
	return c.Conn.Write(b)
}
