package shared

import (
	"errors"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/ratelimit"
	"github.com/parley-go/parley/ring"
	"github.com/parley-go/parley/transport/sim"
)

// A model runs ownedKeys, ownership and leasedKey for several nodes, without goroutines and
// under the worst conditions that the protocol allows. Nodes request more tokens than they need,
// and use them just before the lease expires. Messages arrive twice, late, in any order, or after
// a restart. Clocks run at different speeds. Owners restart, lose keys, and are paused.
type model struct {
	t            *testing.T
	random       *rand.Rand
	config       Config
	ring         *ring.Ring
	now          time.Duration
	nodes        []*modelNode
	messages     []message
	incarnations uint64
	usage        map[string]*usage
	total        int64
	collecting   bool // nodes collect tokens and do not use them
}

type modelNode struct {
	name        string
	incarnation uint64
	startedAt   time.Duration
	clockSpeed  float64 // 1 is the speed of the model
	pausedUntil time.Duration
	sequence    uint64
	leased      map[string]*leasedKey
	exchanges   map[string]*modelExchange
	owned       *ownedKeys
	ownership   *ownership
}

type modelExchange struct {
	sent    time.Duration // on the node's clock
	request request
}

// A message is a request, or a response if response is set.
type message struct {
	arrivesAt time.Duration
	from, to  *modelNode
	request   request
	response  *response
}

// A usage records by how much the used tokens of a key exceed the limit, in the worst period
// that ends now. This must never be more than the burst.
type usage struct {
	aboveLimit float64
	usedAt     time.Duration
}

const maxClockSpeed = 1.05 // the minimum is 1/maxClockSpeed

func (m *model) chance(p float64) bool { return m.random.Float64() < p }

func (m *model) randomDuration(d time.Duration) time.Duration {
	return time.Duration(m.random.Int64N(int64(d)))
}

func (n *modelNode) clock(now time.Duration) time.Duration {
	return time.Duration(float64(now-n.startedAt) * n.clockSpeed)
}

// start starts or restarts a node.
func (m *model) start(n *modelNode) {
	m.incarnations++
	n.incarnation, n.startedAt, n.sequence = m.incarnations, m.now, 0
	n.clockSpeed = 1/maxClockSpeed + m.random.Float64()*(maxClockSpeed-1/maxClockSpeed)
	n.leased = map[string]*leasedKey{}
	n.exchanges = map[string]*modelExchange{}
	n.owned = newOwnedKeys(&m.config)
	n.ownership = newOwnership(n.name, &m.config, m.ring.Snapshot())
}

func (m *model) step() {
	m.now += m.randomDuration(m.config.Lease / 20)
	for i := 0; i < len(m.messages); i++ {
		if msg := m.messages[i]; msg.arrivesAt <= m.now && msg.to.pausedUntil <= m.now {
			m.messages = slices.Delete(m.messages, i, i+1)
			i--
			m.deliver(msg)
		}
	}
	for _, n := range m.nodes {
		if n.pausedUntil <= m.now {
			n.ownership.update(n.clock(m.now), m.ring.Snapshot())
		}
	}
	if m.chance(0.01) {
		m.collecting = !m.collecting
	}
	n := m.nodes[m.random.IntN(len(m.nodes))]
	if n.pausedUntil > m.now {
		return
	}
	key := []string{"x", "y"}[m.random.IntN(2)]
	k := n.leased[key]
	if k == nil {
		k = &leasedKey{key: key}
		n.leased[key] = k
	}
	switch choice := m.random.IntN(1000); {
	case choice < 3:
		m.start(n)
	case choice < 5:
		if !m.ring.Remove(n.name) {
			require.NoError(m.t, m.ring.Add(ring.Node{Name: n.name}))
		}
	case choice < 7:
		m.pauseNode(n)
	case choice < 20:
		m.returnUnused(n, k)
	case choice < 60:
		if n.exchanges[key] != nil { // the request times out
			delete(n.exchanges, key)
			k.exchange = nil
			k.handleError(errors.New("timeout"), 0)
		}
	case choice < 300 || m.collecting:
		m.request(n, k)
	case choice < 400:
		m.use(n, k, 1)
	case choice < 800:
		m.use(n, k, k.held)
	default: // use all tokens in the last nanosecond of the lease
		if left := k.expiresAt - n.clock(m.now); k.held > 0 && left > 0 && left < m.config.Lease/8 {
			m.now = max(m.now, n.startedAt+time.Duration(float64(k.expiresAt-1)/n.clockSpeed))
			m.use(n, k, k.held)
		}
	}
}

// pauseNode pauses a node for a while. Meanwhile it is removed from the ring and added again.
func (m *model) pauseNode(n *modelNode) {
	wake := m.now + 3*m.config.Lease + m.randomDuration(m.config.Lease)
	n.pausedUntil = wake
	if m.ring.Remove(n.name) {
		for m.now < wake-m.config.Lease/20 {
			m.step()
		}
		_ = m.ring.Add(ring.Node{Name: n.name}) // step may have added it already
	}
}

// use takes tokens from a lease and checks the limit.
func (m *model) use(n *modelNode, k *leasedKey, tokens int64) {
	if tokens <= 0 || k.take(n.clock(m.now), tokens) != taken {
		return
	}
	u := m.usage[k.key]
	perSecond := float64(m.config.Limit.Events) * maxClockSpeed
	u.aboveLimit = max(0, u.aboveLimit-perSecond*(m.now-u.usedAt).Seconds()) + float64(tokens)
	u.usedAt = m.now
	m.total += tokens
	if k.isUsedUp() && m.chance(0.5) {
		n.sequence++
		m.send(n, request{incarnation: n.incarnation, sequence: n.sequence, key: k.key})
	}
	if u.aboveLimit > float64(m.config.Burst)+1e-3 {
		m.t.Fatalf("after %v: key %s is %.2f tokens above the limit, with a burst of %d", m.now, k.key, u.aboveLimit, m.config.Burst)
	}
}

func (m *model) request(n *modelNode, k *leasedKey) {
	if k.exchange != nil {
		return
	}
	now := n.clock(m.now)
	wants := int64(0)
	if !m.collecting || m.chance(0.05) {
		wants = m.random.Int64N(4)
	}
	if wants > 0 {
		k.addWaiter(wants)
	}
	q := k.newRequest(now, m.config.Lease, int64(m.config.Burst))
	if wants > 0 {
		k.removeWaiter(wants)
	}
	q.prefetch = m.random.Int64N(int64(m.config.Burst)) // more than the node needs
	n.sequence++
	q.incarnation, q.sequence = n.incarnation, n.sequence
	k.exchange = &exchange{}
	n.exchanges[k.key] = &modelExchange{now, q}
	m.send(n, q)
}

func (m *model) returnUnused(n *modelNode, k *leasedKey) {
	if tokens := k.returnUnused(n.clock(m.now), m.config.Lease/16); tokens > 0 {
		n.sequence++
		m.send(n, request{incarnation: n.incarnation, sequence: n.sequence, key: k.key, returned: tokens})
	}
}

// send sends a request. It can be lost or arrive several times.
func (m *model) send(n *modelNode, q request) {
	owner, ok := m.ring.Owner(q.key)
	for ok && m.chance(0.8) {
		to := m.nodes[slices.IndexFunc(m.nodes, func(o *modelNode) bool { return o.name == owner })]
		delay := m.randomDuration(m.config.Lease / 20)
		if m.chance(0.1) {
			delay = m.randomDuration(2 * m.config.Lease)
		}
		m.messages = append(m.messages, message{arrivesAt: m.now + delay, from: n, to: to, request: q})
		ok = m.chance(0.2)
	}
}

func (m *model) deliver(msg message) {
	if msg.response == nil {
		r := response{status: statusNotOwner}
		now := msg.to.clock(m.now)
		msg.to.ownership.update(now, m.ring.Snapshot())
		if owner, nodes := msg.to.ownership.owner(msg.request.key); owner == msg.to.name {
			r = msg.to.owned.handleRequest(now, msg.to.ownership.readyAt(msg.request.key), msg.from.name, &msg.request, nodes)
			m.checkOwnedKeys(msg.to.owned)
		}
		m.messages = append(m.messages, message{m.now + m.randomDuration(m.config.Lease/20), msg.to, msg.from, msg.request, &r})
		return
	}
	e := msg.to.exchanges[msg.request.key]
	if e == nil || msg.request.incarnation != msg.to.incarnation || msg.request.sequence != e.request.sequence {
		return
	}
	delete(msg.to.exchanges, msg.request.key)
	k := msg.to.leased[msg.request.key]
	k.exchange = nil
	if msg.response.status == statusGranted {
		k.handleGrant(msg.to.clock(m.now), e.sent, &e.request, msg.response)
	}
}

// checkOwnedKeys checks the invariants of ownedKeys.
func (m *model) checkOwnedKeys(o *ownedKeys) {
	require.Len(m.t, o.list, len(o.keys))
	for _, k := range o.list {
		var leased int64
		for i, lease := range k.leases {
			leased += lease.tokens
			require.Positive(m.t, lease.tokens)
			require.True(m.t, i == 0 || k.leases[i-1].expiresAt <= lease.expiresAt)
		}
		require.Equal(m.t, k.leased, leased)
		require.GreaterOrEqual(m.t, k.tokens, int64(0))
		require.LessOrEqual(m.t, k.tokens+k.leased, o.burst)
	}
}

func TestModelKeepsTheLimit(t *testing.T) {
	sim.Seeds(t, 15, func(t *testing.T, seed uint64) {
		m := &model{
			t: t, random: rand.New(rand.NewPCG(seed, 1)), usage: map[string]*usage{"x": {}, "y": {}},
			config: Config{Limit: ratelimit.Per([]int{10, 40, 150}[seed%3], time.Second), Burst: 20, Lease: 200 * time.Millisecond, MaxKeys: 10, StartEmpty: true},
		}
		var err error
		m.ring, err = ring.New(ring.Config{}, ring.Node{Name: "a"}, ring.Node{Name: "b"}, ring.Node{Name: "c"}, ring.Node{Name: "d"})
		require.NoError(t, err)
		for node := range m.ring.Nodes() {
			m.nodes = append(m.nodes, &modelNode{name: node.Name})
			m.start(m.nodes[len(m.nodes)-1])
		}
		for range 6_000 {
			m.step()
		}
		const fewTokens = 100
		for extra := 0; m.total <= fewTokens && extra < 12_000; extra++ { // faults, such as an empty ring, can fill much of a run
			m.step()
		}
		require.Greater(t, m.total, int64(fewTokens), "the test is useless if few tokens are used")
	})
}
