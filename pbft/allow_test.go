package pbft

import (
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/parley-go/parley/transport"
)

// A filteredTransport drops some one-way messages, as tcp.Config.Allow does.
type filteredTransport struct {
	transport.Transport
	allow func(peer, service string) bool
}

func (t filteredTransport) Receive(service string, h func(string, []byte)) func() {
	return t.Transport.Receive(service, func(from string, body []byte) {
		if t.allow(from, service) {
			h(from, body)
		}
	})
}

// The primary is replaced if its proposal is refused, or if it refuses the forwarded request.
func TestRefusedMessagesDoNotArriveAsCalls(t *testing.T) {
	for name, allow := range map[string]func(peer, service string) bool{
		"proposal": func(peer, service string) bool { return peer != "a" || service != "pbft/test" },
		"request":  func(_, service string) bool { return service != "pbft-peer/test" },
	} {
		t.Run(name, func(t *testing.T) {
			var refusing atomic.Bool
			configure := func(_ string, config *Config) {
				config.Transport = filteredTransport{config.Transport, func(peer, service string) bool {
					return !refusing.Load() || allow(peer, service)
				}}
			}
			simulate(t, setup{configure: configure}, func(c *cluster) {
				command := strings.Repeat("x", 40_000)
				c.Cut("ann", "a")
				c.propose(1, command)
				c.pass(time.Second)
				c.Zero(c.nodes["b"].Stats().ViewChanges)
				refusing.Store(true)
				c.propose(1, command)
				c.NotZero(c.nodes["b"].Stats().ViewChanges)
			})
		})
	}
}
