// Package machine has what the library needs from the machine that it runs on: sockets, a disk
// and a wall clock. They are the real ones, or those of a node of the simulator.
package machine

import (
	"context"
	"net"
	"time"

	"github.com/parley-go/parley/internal/disk"
	"github.com/parley-go/parley/internal/service"
	"github.com/parley-go/parley/transport"
)

// A Machine is a *sim.Transport, or nil for the real machine. Users cannot implement it, so Parts
// can grow.
type Machine interface{ parts() *Parts }

// Parts are the sockets, the disk and the wall clock of a machine.
type Parts struct {
	Listen func(network, addr string) (net.Listener, error)
	Dial   func(ctx context.Context, network, addr string) (net.Conn, error)
	Disk   disk.Tree
	Space  func(dir string) (disk.Space, error) // of the disk that has dir
	Now    func() time.Time                     // for dates; deadlines and durations use time.Now

	// Interceptor is nil unless package servertest has set it. Package server declares its interface,
	// which needs types of a higher layer.
	Interceptor any
}

// Of returns the parts of m. They are those of the real machine if m is nil.
func Of(m Machine) *Parts {
	if Simulated(m) {
		return m.parts()
	}
	return &Parts{Listen: net.Listen, Dial: new(net.Dialer).DialContext, Disk: disk.OS{}, Space: disk.SpaceOf, Now: time.Now}
}

// Simulated reports whether m is a node of the simulator.
func Simulated(m Machine) bool { return m != nil && m.parts() != nil }

// Clock returns the wall clock of the machine that a transport runs on.
func Clock(t transport.Transport) func() time.Time {
	m, _ := service.Find[Machine](t) // nil for other transports
	return Of(m).Now
}

// A Holder makes a type a Machine. The type embeds it under an alias that is not exported. The zero
// value is the real machine.
type Holder struct{ simulated *Parts }

func (h Holder) parts() *Parts { return h.simulated }

// Simulate returns a Holder with the parts of a simulated machine.
func Simulate(parts *Parts) Holder { return Holder{parts} }

// Hold returns a Holder for the same machine as m, which may be nil.
func Hold(m Machine) Holder {
	if m == nil {
		return Holder{}
	}
	return Holder{m.parts()}
}
