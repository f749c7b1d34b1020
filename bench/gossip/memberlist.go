package main

import (
	"context"
	"fmt"
	"io"
	"log"
	"net"
	"net/netip"
	"strconv"
	"strings"
	"time"

	"github.com/hashicorp/memberlist"
)

// memberlistLAN has the defaults of memberlist for a local network, with the extensions of
// the Lifeguard paper.
var memberlistLAN = impl{"memberlist", startMemberlist(nil)}

// The configurations of the Lifeguard paper. All have its third extension, the buddy system,
// because memberlist cannot switch that off.
var (
	swim          = paperConfiguration("swim", 1, 1)
	probeOnly     = paperConfiguration("lha-probe", 8, 1)
	suspicionOnly = paperConfiguration("lha-suspicion", 1, 6)
	allExtensions = paperConfiguration("lifeguard", 8, 6)
)

// paperConfiguration returns memberlist with the suspicion timeout of the paper (α = 5). The
// factors say how much the two timeouts may grow. A factor of 1 switches the extension off.
func paperConfiguration(name string, probeFactor, suspicionFactor int) impl {
	return impl{name, startMemberlist(func(c *memberlist.Config) {
		c.SuspicionMult, c.AwarenessMaxMultiplier, c.SuspicionMaxTimeoutMult = 5, probeFactor, suspicionFactor
		c.EnableCompression = false // only costs processor time here
	})}
}

const port = "7946"

func startMemberlist(change func(*memberlist.Config)) func(*meter, string, func(string, bool)) {
	return func(node *meter, seed string, observe func(string, bool)) {
		config := memberlist.DefaultLANConfig()
		config.Name = node.Local()
		config.Logger = log.New(io.Discard, "", 0)
		config.Events = delegate(observe)
		config.Transport = newTransport(node)
		if change != nil {
			change(config)
		}
		list, err := memberlist.Create(config)
		if err != nil {
			panic(err)
		}
		go func() { // Join makes one attempt
			for node.Context().Err() == nil {
				if _, err := list.Join([]string{net.JoinHostPort(ipOf(seed).String(), port)}); err == nil {
					break
				}
				time.Sleep(100 * time.Millisecond)
			}
			<-node.Context().Done()
			_ = list.Shutdown()
		}()
	}
}

type delegate func(subject string, member bool)

// NotifyJoin implements memberlist.EventDelegate.
func (d delegate) NotifyJoin(n *memberlist.Node) { d(n.Name, true) }

// NotifyLeave implements memberlist.EventDelegate. No node leaves here, so it has failed.
func (d delegate) NotifyLeave(n *memberlist.Node) { d(n.Name, false) }

// NotifyUpdate implements memberlist.EventDelegate.
func (d delegate) NotifyUpdate(*memberlist.Node) {}

// ipOf returns the address that the simulator gives to a node. Node 300 has 10.0.1.45.
func ipOf(name string) net.IP {
	n, err := strconv.Atoi(strings.TrimPrefix(name, "node-"))
	if err != nil {
		panic(err)
	}
	return net.IPv4(10, 0, byte((n+1)>>8), byte(n+1))
}

func nameOf(address string) string {
	a := netip.MustParseAddrPort(address).Addr().Unmap().As4()
	return fmt.Sprintf("node-%03d", int(a[2])<<8+int(a[3])-1)
}

// A mlTransport carries memberlist's packets as messages and its streams as connections.
type mlTransport struct {
	node     *meter
	listener net.Listener
	packets  chan *memberlist.Packet
	streams  chan net.Conn
	stop     func()
}

func newTransport(node *meter) *mlTransport {
	listener, err := node.listen(port)
	if err != nil {
		panic(err)
	}
	t := &mlTransport{node: node, listener: listener, packets: make(chan *memberlist.Packet, 4096), streams: make(chan net.Conn, 16)}
	t.stop = node.Receive("packet", func(from string, body []byte) {
		p := &memberlist.Packet{Buf: append([]byte(nil), body...), From: &net.UDPAddr{IP: ipOf(from), Port: 7946}, Timestamp: time.Now()}
		select {
		case t.packets <- p:
		default: // as a full socket buffer
		}
	})
	go func() {
		for {
			conn, err := listener.Accept()
			if err != nil {
				return
			}
			select {
			case t.streams <- conn:
			case <-node.Context().Done():
				_ = conn.Close()
				return
			}
		}
	}()
	return t
}

func (t *mlTransport) FinalAdvertiseAddr(string, int) (net.IP, int, error) {
	return ipOf(t.node.Local()), 7946, nil
}

func (t *mlTransport) WriteTo(b []byte, address string) (time.Time, error) {
	return time.Now(), t.node.Send(nameOf(address), "packet", b)
}

func (t *mlTransport) DialTimeout(address string, timeout time.Duration) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(t.node.Context(), timeout)
	defer cancel()
	return t.node.dial(ctx, nameOf(address), port)
}

func (t *mlTransport) PacketCh() <-chan *memberlist.Packet { return t.packets }
func (t *mlTransport) StreamCh() <-chan net.Conn           { return t.streams }

func (t *mlTransport) Shutdown() error {
	t.stop()
	return t.listener.Close()
}
