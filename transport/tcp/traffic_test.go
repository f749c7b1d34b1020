package tcp_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/transport"
	"github.com/parley-go/parley/transport/sim"
	"github.com/parley-go/parley/transport/tcp"
)

// Two nodes mix sizes, services, messages, cancellations and deadlines. Each socket has its own
// speed. A seed fixes the load, but not the order of goroutines, so repeat a rare failure with -count.
func TestMixedTraffic(t *testing.T) {
	sim.Seeds(t, int(scenarios), func(t *testing.T, seed uint64) {
		sim.Run(t, sim.Config{Seed: seed, Limit: 10 * time.Hour, Trace: 1}, func(w *sim.World) {
			m := &mixedTraffic{
				t: w.T(), w: w, scenario: scenario(seed % uint64(scenarios)),
				sent: map[string][]int{}, received: map[string][]int{}, lastReceived: map[string]int{},
			}
			m.run()
		})
	})
}

// A scenario says what a seed adds to the traffic, and thereby which errors are allowed.
type scenario int

const (
	noFaults      scenario = iota // no error is allowed
	idleCloses                    // the same, with pauses that end around the IdleTimeout
	lowLimits                     // a call may fail because of a limit, and messages may be lost
	brokenSockets                 // a call may fail, and messages may be lost
	scenarios
)

func (s scenario) allows(err error) bool {
	isLost := errors.Is(err, transport.ErrUnreachable)
	isFull := errors.Is(err, transport.ErrOverflow) || isLost && strings.Contains(err.Error(), "MaxMemory")
	return s == brokenSockets && isLost || s == lowLimits && isFull
}

type mixedTraffic struct {
	t          *testing.T
	w          *sim.World
	scenario   scenario
	config     tcp.Config
	largeShare float64 // see drawSize
	a, b       *simulatedNode
	running    atomic.Int64 // handlers

	mu             sync.Mutex
	calls          []*drawnCall
	sent, received map[string][]int // the sizes of the messages, by sender and service
	lastReceived   map[string]int   // the number of a message, by sender and service
}

func (m *mixedTraffic) run() {
	r := m.w.Rand()
	m.largeShare = pick(r, 0, 0.1, 0.5, 0.9)
	m.config = tcp.Config{MaxMessage: largestBody, MaxCalls: 128}
	callers, rounds, steps := pick(r, 1, 2, 8, 24), 1, 300
	switch m.scenario {
	case lowLimits:
		m.config.MaxCalls = pick(r, 4, 64)
		m.config.MaxQueue = pick(r, 2, 20) * largestBody
		m.config.MaxMemory = leastMemory
		callers = pick(r, 8, 60)
	case idleCloses:
		m.config.IdleTimeout = 8 * time.Second
		rounds, steps = 12, 24
	}
	authority := newCluster(m.t, pick(r, plain, plain, mutualTLS)).authority
	m.a = m.start("a", authority)
	m.b = m.start("b", authority)
	before := m.measureCapacities()
	bothWays := r.IntN(2) == 0
	for round := range rounds {
		var load sync.WaitGroup
		for i := range callers {
			from, to := m.a, "b"
			if bothWays && i%2 == 1 {
				from, to = m.b, "a"
			}
			load.Go(func() { m.runCaller(m.w.Rand("caller", fmt.Sprint(round, i)), from, to, steps/callers) })
		}
		load.Wait()
		if m.scenario == idleCloses {
			m.awaitIdleClose(r)
		}
	}
	time.Sleep(20 * time.Second)
	m.checkCalls()
	m.checkMessages()
	m.checkStats(m.a, m.b)
	m.checkStats(m.b, m.a)
	assert.Equal(m.t, before, m.measureCapacities())
}

func (m *mixedTraffic) start(name string, authority *tcp.Authority) *simulatedNode {
	config := m.config
	if authority != nil {
		config.TLS = issueTLS(m.t, authority, name)
	}
	node := joinSimulation(m.w, name, config, func(socket int) pace { return drawPace(m.w.Rand(name, fmt.Sprint(socket))) })
	for _, service := range callServices {
		node.Serve(service, m.handle)
	}
	for i := range messageServices {
		service := fmt.Sprint(i)
		node.Receive(service, func(from string, body []byte) { m.receive(from+service, body) })
	}
	return node
}

func (m *mixedTraffic) runCaller(r *rand.Rand, from *simulatedNode, to string, steps int) {
	for range steps {
		if r.IntN(3) == 0 {
			service := fmt.Sprint(r.IntN(messageServices))
			for _, size := range []int{100, pick(r, numberSize, drawSize(r, m.largeShare)), numberSize} {
				m.send(from, to, service, size)
			}
		}
		m.call(m.drawCall(r), from, to)
		if m.scenario == brokenSockets && r.IntN(50) == 0 {
			pick(r, m.a, m.b).breakSocket(r.IntN(3))
		}
		time.Sleep(pick(r, 0, 0, drawDuration(r, 300*time.Millisecond)))
	}
}

// awaitIdleClose returns at the moment of the close, or near it.
func (m *mixedTraffic) awaitIdleClose(r *rand.Rand) {
	ctx, cancel := context.WithTimeout(m.t.Context(), m.config.IdleTimeout+time.Duration(r.Int64N(int64(2*time.Second))))
	defer cancel()
	for event := range m.a.Events(ctx) {
		if !event.Up {
			return
		}
	}
}

// A service changes its stream only once on a connection, so a test of the order needs many.
const messageServices = 40

func (m *mixedTraffic) send(from *simulatedNode, to, service string, size int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	key := from.Local() + service
	if err := from.Send(to, service, numberedBody(len(m.sent[key])+1, size)); err != nil {
		assert.True(m.t, m.scenario.allows(err), "Send: %v", err)
		return
	}
	m.sent[key] = append(m.sent[key], size)
}

func (m *mixedTraffic) receive(key string, body []byte) {
	m.mu.Lock()
	defer m.mu.Unlock()
	number := numberOf(body)
	assert.Greater(m.t, number, m.lastReceived[key], "the order of the messages")
	assert.True(m.t, isNumberedBody(body, number, m.sent[key][number-1]), "the body of a message")
	m.lastReceived[key] = number
	m.received[key] = append(m.received[key], len(body))
}

func (m *mixedTraffic) isLossless() bool { return m.scenario == noFaults || m.scenario == idleCloses }

func (m *mixedTraffic) checkMessages() {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.isLossless() {
		assert.Equal(m.t, m.sent, m.received)
	}
}

func (m *mixedTraffic) checkStats(from, to *simulatedNode) {
	sender, receiver := peerStats(from.Transport, to.Local()), peerStats(to.Transport, from.Local())
	assert.Zero(m.t, from.Stats().Memory)
	assert.Zero(m.t, sender.CallsInFlight)
	assert.LessOrEqual(m.t, sender.Queued, 100, "only pings may be queued")
	if m.scenario != brokenSockets {
		assert.Equal(m.t, sender.RequestsSent, receiver.RequestsReceived)
		assert.Equal(m.t, sender.ResponsesSent, receiver.ResponsesReceived)
	}
	if m.isLossless() {
		assert.Equal(m.t, sender.BytesSent, receiver.BytesReceived)
	}
	if m.scenario == noFaults || m.scenario == lowLimits {
		assert.EqualValues(m.t, 2, sender.Connects)
	}
}

func (m *mixedTraffic) measureCapacities() []capacity {
	return []capacity{
		measureCapacity(m.w, m.a, m.b, m.config.MaxCalls, 0),
		measureCapacity(m.w, m.b, m.a, m.config.MaxCalls, 0),
		measureCapacity(m.w, m.a, m.b, 1, largestBody),
		measureCapacity(m.w, m.b, m.a, 1, largestBody),
	}
}

// A capacity says how many handlers have started, and what both nodes count while these run. It
// shows leaks within the first 64 KiB of a peer, which Stats.Memory omits.
type capacity struct{ handlers, callerMemory, serverMemory int64 }

func measureCapacity(w *sim.World, from, to *simulatedNode, calls, size int) capacity {
	var started atomic.Int64
	release := make(chan struct{})
	stop := to.Serve("hold", func(context.Context, string, []byte) ([]byte, error) {
		started.Add(1)
		<-release
		return nil, nil
	})
	for range 2 { // a node handles twice MaxCalls
		ctx, cancel := context.WithCancel(w.T().Context())
		burst(ctx, calls, from.Transport, to.Local(), "hold", make([]byte, size))
		time.Sleep(5 * time.Second)
		cancel()
		time.Sleep(time.Second)
	}
	measured := capacity{started.Load(), from.Stats().Memory, to.Stats().Memory}
	close(release)
	stop()
	w.Wait()
	return measured
}

// Calls end before they start, in a queue, on the wire, in the handler and during the response.
func TestAbandonedCallsLeaveNothingBehind(t *testing.T) {
	sim.Seeds(t, 1, func(t *testing.T, seed uint64) {
		sim.Run(t, sim.Config{Seed: seed, Trace: 1}, func(w *sim.World) {
			config := tcp.Config{MaxMessage: largestBody, MaxCalls: 128, MaxMemory: leastMemory}
			paceOf := func(int) pace { return perSecond(20e6) }
			a := joinSimulation(w, "a", config, paceOf)
			b := joinSimulation(w, "b", config, paceOf)
			b.Serve("s", func(ctx context.Context, _ string, request []byte) ([]byte, error) {
				if len(request)%4 == 0 {
					<-ctx.Done()
				}
				return noise[:numberOf(request)], nil
			})
			before := measureCapacity(w, a, b, config.MaxCalls, 0)
			var load sync.WaitGroup
			for i := range 100 {
				load.Go(func() {
					r := w.Rand(fmt.Sprint(i))
					for range 20 {
						callBriefly(w.T().Context(), r, a)
					}
				})
			}
			load.Wait()
			time.Sleep(10 * time.Second)
			require.Zero(w.T(), b.RequestsInTables())
			require.Zero(w.T(), a.Stats().Memory+b.Stats().Memory)
			require.Equal(w.T(), before, measureCapacity(w, a, b, config.MaxCalls, 0))
			require.EqualValues(w.T(), 1, peerStats(a.Transport, "b").Connects)
		})
	})
}

// callBriefly makes a call that is cancelled or reaches its deadline within 30 ms.
func callBriefly(ctx context.Context, r *rand.Rand, from *simulatedNode) {
	if r.IntN(8) == 0 {
		ctx = mustDeliver(ctx)
	}
	ctx, cancel := context.WithTimeout(ctx, time.Duration(r.IntN(30))*time.Millisecond)
	defer cancel()
	defer time.AfterFunc(time.Duration(r.IntN(30))*time.Millisecond, cancel).Stop()
	responseSize := drawSize(r, 0.02)
	_, _ = from.Call(ctx, "b", "s", numberedBody(responseSize, drawSize(r, 0.02)))
}
