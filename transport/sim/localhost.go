package sim

import (
	"net"
	"runtime"
	"time"
)

// Windows knows the name localhost without an entry in its hosts file. Go's own resolver does
// not, and asks a name server.
const hostsFileHasLocalhost = runtime.GOOS != "windows"

// A localhostConn carries one DNS query outside of a World. It answers a query for localhost
// itself, and sends any other to the name server. The resolver calls no methods but those below.
type localhostConn struct {
	*net.UDPConn // nil; the resolver sends datagrams only to a net.PacketConn

	dial     func() (net.Conn, error)
	deadline time.Time
	server   net.Conn // nil unless the query was sent
	response []byte
}

func (c *localhostConn) SetDeadline(deadline time.Time) error {
	c.deadline = deadline
	return nil
}

func (c *localhostConn) Write(query []byte) (int, error) {
	if q := parseQuery(query); q.isForLocalhost() {
		c.response = q.respond(noError, net.IPv4(127, 0, 0, 1))
		return len(query), nil
	}
	server, err := c.dial()
	if err != nil {
		return 0, err
	}
	c.server = server
	if err := server.SetDeadline(c.deadline); err != nil {
		return 0, err
	}
	return server.Write(query)
}

func (c *localhostConn) Read(p []byte) (int, error) {
	if c.server == nil {
		return copy(p, c.response), nil
	}
	return c.server.Read(p)
}

func (c *localhostConn) Close() error {
	if c.server == nil {
		return nil
	}
	return c.server.Close()
}
