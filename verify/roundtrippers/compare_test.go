package roundtrippers

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/transport/sim"
)

const (
	requests = 3 // of one run of a program
	timeout  = 30 * time.Second
)

// In virtual time, deadlines cost nothing, and the number of connections is exact.
func TestSameAsBareTransportInVirtualTime(t *testing.T) {
	for ending, releasedAfter := range map[ending]time.Duration{
		byCancel:        100 * time.Millisecond,
		byDeadline:      timeout + 1100*time.Millisecond,
		byClientTimeout: timeout + 1100*time.Millisecond,
	} {
		forEachProgram(t, ending, func(t *testing.T, p program) {
			config := sim.Config{Seed: 1, Limit: 24 * time.Hour, Faults: sim.Faults{Delay: sim.Constant(time.Millisecond)}}
			sim.Run(t, config, func(w *sim.World) {
				t := w.T()
				listener, err := w.Join("server").Listen("tcp", ":80")
				require.NoError(t, err)
				defer p.serve(listener).Close()
				n := network{
					address:      "server:80",
					dial:         w.Join("client").DialContext,
					afterRequest: func(*stack) { time.Sleep(releasedAfter) },
				}
				want := p.runBare(t, n)
				for name, layers := range clients {
					assert.Equal(t, want, p.run(t, n, layers), name)
				}
			})
		})
	}
}

func TestSameAsBareTransportOnSockets(t *testing.T) {
	var leaked bool // each leak takes a whole timeout, so only the first is awaited
	waitForRelease := func(s *stack) {
		for start := time.Now(); s.held() > 0 && !leaked; time.Sleep(time.Millisecond) {
			leaked = time.Since(start) > timeout
		}
	}
	forEachProgram(t, byCancel, func(t *testing.T, p program) {
		if p.exchange.needsVirtualTime {
			t.Skip("runs only in virtual time")
		}
		listener, err := net.Listen("tcp", "127.0.0.1:0")
		require.NoError(t, err)
		defer p.serve(listener).Close()
		n := network{address: listener.Addr().String(), dial: new(net.Dialer).DialContext, afterRequest: waitForRelease}
		if p.http2 {
			// net/http uses a new connection before it puts it into its pool, so the next request could
			// dial in between. With this limit, it dials only if the connection is lost.
			n.maxOpen = 1
		}
		want := p.runBare(t, n)
		for name, layers := range clients {
			got := p.run(t, n, layers)
			assert.Equal(t, want.Results, got.Results, name)
			assert.Zero(t, got.Held, name)
			if p.http2 { // in HTTP/1, net/http drops a connection if the machine pauses for 50 ms
				assert.Equal(t, want.Connections, got.Connections, name)
			}
		}
	})
}

// A network connects a client to its server.
type network struct {
	address      string
	dial         func(ctx context.Context, network, address string) (net.Conn, error)
	afterRequest func(*stack) // waits until the request should hold nothing
	maxOpen      int          // connections at a time; 0 means no limit
}

// An outcome is what one run of a program has observed.
type outcome struct {
	Results     []string
	Failed      int // requests without a response
	Connections int
	Held        int // permits and picks at the end
}

func (p program) protocols() *http.Protocols {
	protocols := new(http.Protocols)
	protocols.SetHTTP1(!p.http2)
	protocols.SetUnencryptedHTTP2(p.http2)
	return protocols
}

func (p program) serve(listener net.Listener) *http.Server {
	server := &http.Server{Handler: p.exchange.handler, Protocols: p.protocols()}
	go server.Serve(listener)
	return server
}

// runBare runs the program without Parley.
func (p program) runBare(t *testing.T, n network) outcome {
	o := p.run(t, n, nil)
	require.Zero(t, o.Failed, "the program must work without Parley: %q", o.Results)
	return o
}

// run runs the program with a new client.
func (p program) run(t *testing.T, n network, layers []layer) outcome {
	var dials atomic.Int32
	s := &stack{address: n.address, transport: &http.Transport{
		Protocols:       p.protocols(),
		MaxConnsPerHost: n.maxOpen,
		DialContext: func(ctx context.Context, network, address string) (net.Conn, error) {
			dials.Add(1)
			return n.dial(ctx, network, address)
		},
	}}
	for _, add := range layers {
		add(t, s)
	}
	client := &http.Client{Transport: s.transport}
	defer client.CloseIdleConnections()

	var o outcome
	for range requests {
		ctx, cancel := context.Background(), func() {}
		if p.ending == byClientTimeout {
			client.Timeout = timeout
		} else {
			ctx, cancel = context.WithTimeout(ctx, timeout)
		}
		defer cancel()
		result, err := p.call(ctx, client, n.address)
		if err != nil {
			o.Failed++
			result = err.Error()
		}
		o.Results = append(o.Results, result)
		if p.ending == byCancel {
			cancel()
		}
		n.afterRequest(s)
	}
	o.Connections = int(dials.Load())
	o.Held = s.held()
	return o
}

// call sends one request, and describes its response.
func (p program) call(ctx context.Context, client *http.Client, address string) (string, error) {
	req, err := http.NewRequestWithContext(ctx, p.exchange.method, "http://"+address, strings.NewReader(p.exchange.upload))
	if err != nil {
		return "", err
	}
	if p.exchange.rewinds {
		rewindForEachAttempt(req, p.exchange.upload)
	}
	resp, err := client.Do(req)
	if err != nil {
		return "", err
	}
	resp.Header.Del("Date")
	return fmt.Sprintln(resp.Request.URL, resp.Proto, resp.Status, resp.ContentLength, resp.Header, p.useBody(resp)), nil
}
