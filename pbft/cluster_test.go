package pbft

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"maps"
	"runtime/debug"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/parley-go/parley/pbft/internal/core"
	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/transport"
	"github.com/parley-go/parley/transport/sim"
)

func TestMain(m *testing.M) {
	debug.SetGCPercent(400) // the heap is small, so the default would collect all the time
	goleak.VerifyTestMain(m)
}

func keyOf(name string) ed25519.PrivateKey {
	seed := sha256.Sum256([]byte(name))
	return ed25519.NewKeyFromSeed(seed[:])
}

func publicOf(name string) ed25519.PublicKey { return keyOf(name).Public().(ed25519.PublicKey) }

// groupOf returns a group with the members a, b, c and so on, and the clients ann and bob.
func groupOf(members int) Group {
	g := Group{Name: "test", Members: map[string]ed25519.PublicKey{}}
	g.Clients = map[string]ed25519.PublicKey{"ann": publicOf("ann"), "bob": publicOf("bob")}
	for i := range rune(members) {
		g.Members[string('a'+i)] = publicOf(string('a' + i))
	}
	return g
}

func signerOf(name string) *signer {
	k, _ := newKeyring(groupOf(4))
	return &signer{k, keyOf(name), publicKey(publicOf(name))}
}

func requestOf(name string, session, seq uint64, command string) *request {
	r := &request{session: session, seq: seq, operations: []operation{{data: []byte(command)}}}
	r.sign(signerOf(name))
	return r
}

// A text appends commands. The result of each is the new length.
type text struct {
	name, snapshotSuffix string

	mu   sync.Mutex
	data []byte
}

func (x *text) Apply(commands []raft.Command) error {
	x.mu.Lock()
	defer x.mu.Unlock()
	for i, c := range commands {
		x.data = append(x.data, c.Data...)
		commands[i].Result = fmt.Append(nil, len(x.data))
	}
	return nil
}

func (x *text) String() string {
	x.mu.Lock()
	defer x.mu.Unlock()
	return string(x.data)
}

func (x *text) Query(_ context.Context, query []byte) ([]byte, error) {
	switch string(query) {
	case "":
		return []byte(x.String()), nil
	case "name":
		return []byte(x.name), nil
	}
	return nil, errors.New("unknown query")
}

func (x *text) Snapshot() (func(io.Writer) error, error) {
	state := x.String() + x.snapshotSuffix
	return func(w io.Writer) error { _, err := io.WriteString(w, state); return err }, nil
}

func (x *text) Restore(r io.Reader) (err error) {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.data, err = io.ReadAll(r)
	return err
}

// A tap lets a test change what a node sends and answers.
type tap struct {
	transport.Transport
	send   func(to string, m *core.Message) (passes bool)
	answer func(service string, request, response []byte) []byte
	call   func(ctx context.Context, to string, request []byte) error // runs before each call, and can fail it
}

func (t tap) Call(ctx context.Context, to, service string, request []byte) ([]byte, error) {
	if t.call != nil {
		if err := t.call(ctx, to, request); err != nil {
			return nil, err
		}
	}
	return t.Transport.Call(ctx, to, service, request)
}

func (t tap) Send(to, service string, body []byte) error {
	if m := new(core.Message); t.send != nil && service == "pbft/test" && decode(bytes.Clone(body), m.Code) == nil {
		if !t.send(to, m) {
			return nil
		}
		body = encode(m.Code)
	}
	return t.Transport.Send(to, service, body)
}

func (t tap) Serve(service string, h func(context.Context, string, []byte) ([]byte, error)) func() {
	return t.Transport.Serve(service, func(ctx context.Context, from string, request []byte) ([]byte, error) {
		response, err := h(ctx, from, request)
		if err == nil && t.answer != nil {
			response = t.answer(service, request, response)
		}
		return response, err
	})
}

type cluster struct {
	*sim.World
	*require.Assertions
	setup
	group   Group
	names   []string
	nodes   map[string]*Node
	disks   map[string]*raft.MemoryStorage
	ann     *Client
	clients []*Client
}

type setup struct {
	members     int // default 4
	checkpoints int // Config.CheckpointBatches
	network     sim.Config
	taps        map[string]tap
	configure   func(name string, config *Config)
}

// simulate runs a test with a group that is ready.
func simulate(t *testing.T, s setup, test func(c *cluster)) {
	sim.Run(t, s.network, func(w *sim.World) {
		c := &cluster{World: w, Assertions: require.New(w.T()), setup: s, group: groupOf(max(4, s.members))}
		c.nodes, c.disks = map[string]*Node{}, map[string]*raft.MemoryStorage{}
		c.names = slices.Sorted(maps.Keys(c.group.Members))
		defer func() {
			for _, n := range c.nodes {
				n.Close()
			}
			for _, client := range c.clients {
				client.Close()
			}
		}()
		c.start(c.names...)
		c.ready(c.names...)
		c.ann = c.connect("ann")
		test(c)
	})
}

func (c *cluster) within(d time.Duration) context.Context {
	ctx, cancel := context.WithTimeout(context.Background(), d)
	c.T().Cleanup(cancel)
	return ctx
}

func (c *cluster) start(names ...string) {
	for _, name := range names {
		if c.disks[name] == nil {
			c.disks[name] = raft.NewMemoryStorage()
		}
		t := c.taps[name]
		t.Transport = c.Join(name)
		config := Config{
			Group: c.group, Key: keyOf(name), Transport: t, Storage: c.disks[name],
			StateMachine: &text{name: name}, CheckpointBatches: c.checkpoints,
		}
		if c.configure != nil {
			c.configure(name, &config)
		}
		n, err := Start(config)
		c.NoError(err)
		c.nodes[name] = n
	}
}

func (c *cluster) ready(names ...string) {
	for _, name := range names {
		c.NoError(c.nodes[name].Ready(c.within(10*time.Minute)), name)
	}
}

// crash keeps only what the nodes have saved before Close.
func (c *cluster) crash(names ...string) {
	for _, name := range names {
		c.Crash(name)
		c.disks[name] = c.disks[name].Clone()
		c.NoError(c.nodes[name].Close())
		delete(c.nodes, name)
	}
}

func (c *cluster) replaceDisk(name string) {
	c.crash(name)
	delete(c.disks, name)
	c.start(name)
}

func (c *cluster) connect(name string) *Client {
	client, err := Connect(c.Join(name), c.group, keyOf(name))
	c.NoError(err)
	c.clients = append(c.clients, client)
	return client
}

func (c *cluster) propose(times int, command string) (receipt Receipt) {
	for range times {
		var err error
		receipt, err = c.ann.Propose(c.within(time.Minute), []byte(command))
		c.NoError(err)
	}
	c.NoError(c.group.Verify([]byte(command), receipt))
	return receipt
}

// expect waits until all running nodes have this state.
func (c *cluster) expect(want string) {
	for name, n := range c.nodes {
		state := n.config.StateMachine.(*text)
		for i := 0; i < 300 && state.String() != want; i++ {
			time.Sleep(time.Second)
		}
		c.True(state.String() == want, "%s has %.80q, not %.80q: %+v", name, state, want, n.Status())
	}
}

// pass lets virtual time pass.
func (c *cluster) pass(d time.Duration) { time.Sleep(d) }
