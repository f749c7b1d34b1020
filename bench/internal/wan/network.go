//go:build linux

// Package wan connects network namespaces by links with delay, loss and a limited rate.
//
// Each host is a namespace with one TUN device, and this process forwards the IP packets between the
// devices. So the hosts use the TCP of the kernel, but have no route to the network of the machine.
// The package needs root and the program ip, but no netem.
package wan

import (
	"errors"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// A Network has a link from each of its hosts to each other one. It is safe for concurrent use.
type Network struct {
	Hosts []*Host

	shape      atomic.Pointer[Shape]
	isolated   atomic.Pointer[Host]
	forwarders sync.WaitGroup

	sentBytes, delivered, late atomic.Int64
}

// New creates up to 254 hosts. Their links have the zero Shape.
func New(hosts int) (*Network, error) {
	n := &Network{}
	n.SetShape(Shape{})
	for i := range hosts {
		h, err := newHost(i)
		if err != nil {
			return nil, errors.Join(err, n.Close())
		}
		n.Hosts = append(n.Hosts, h)
	}
	for _, h := range n.Hosts {
		n.forwarders.Go(func() { n.forwardFrom(h) })
	}
	return n, nil
}

// Close removes the links. A namespace ends with its last process or socket.
func (n *Network) Close() (err error) {
	for _, h := range n.Hosts {
		err = errors.Join(err, h.close())
	}
	n.forwarders.Wait()
	return err
}

// SetShape changes all links.
func (n *Network) SetShape(s Shape) { n.shape.Store(&s) }

// Shape returns the shape of all links.
func (n *Network) Shape() Shape { return *n.shape.Load() }

// Isolate silently drops all packets from and to one host, until Heal.
func (n *Network) Isolate(host int) { n.isolated.Store(n.Hosts[host]) }

// Heal ends the isolation of a host.
func (n *Network) Heal() { n.isolated.Store(nil) }

// SentBytes returns the size of all IP packets that the hosts have sent to each other, also of lost ones.
func (n *Network) SentBytes() int64 { return n.sentBytes.Load() }

// Tolerance is the delay that the machine may add to a packet before it counts as late.
const Tolerance = 10 * time.Millisecond

// Packets returns how many packets have arrived, and how many of them a busy machine has made late.
func (n *Network) Packets() (delivered, late int64) { return n.delivered.Load(), n.late.Load() }

// forwardFrom owns the links that begin at a host. It returns when the host is closed.
func (n *Network) forwardFrom(from *Host) {
	links := map[netip.Addr]*link{}
	for _, to := range n.Hosts {
		l := &link{to: to, inFlight: make(chan *packet, maxInFlight)}
		defer close(l.inFlight)
		links[to.IP] = l
		n.forwarders.Go(func() { n.deliver(l) })
	}
	buffer := make([]byte, mtu)
	for {
		size, err := from.device.Read(buffer)
		if err != nil {
			return
		}
		l := links[destination(buffer[:size])]
		if l == nil {
			continue
		}
		n.sentBytes.Add(int64(size))
		if isolated := n.isolated.Load(); isolated != from && isolated != l.to {
			l.send(slices.Clone(buffer[:size]), n.Shape(), time.Now())
		}
	}
}

// destination returns the zero address unless the packet is one of IPv4.
func destination(packet []byte) netip.Addr {
	if len(packet) < 20 || packet[0]>>4 != 4 {
		return netip.Addr{}
	}
	return netip.AddrFrom4([4]byte(packet[16:20]))
}

func (n *Network) deliver(l *link) {
	for p := range l.inFlight {
		time.Sleep(time.Until(p.due))
		_, _ = l.to.device.Write(p.data) // fails after Close
		n.delivered.Add(1)
		if time.Since(p.due) > Tolerance {
			n.late.Add(1)
		}
	}
}
