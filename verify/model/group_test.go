package model

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/raft/core"
)

// A node is a Core with its disk and its own clock.
type node struct {
	*core.Core
	config core.Config
	disk   core.State
	now    time.Duration
	batch  *core.Batch // that is being saved
}

// A group runs real Cores without goroutines. The name of a node is one letter, so a string is a set of nodes.
type group struct {
	t         *testing.T
	names     []string
	nodes     map[string]*node
	inTransit []core.Message
	lastDisk  uint64 // the ids of disks are 1, 2 and so on
	slowSave  bool   // a batch waits until the test calls save
}

// newGroup starts nodes with empty disks. Those that are not among the voters can join later.
func newGroup(t *testing.T, nodes, voters string) *group {
	g := &group{t: t, names: letters(nodes), nodes: map[string]*node{}}
	for _, name := range g.names {
		if strings.Contains(voters, name) {
			g.startEmpty(name, letters(voters))
		} else {
			g.startEmpty(name, nil)
		}
	}
	return g
}

func letters(names string) []string { return strings.Split(names, "") }

// startEmpty starts a node with a new disk.
func (g *group) startEmpty(name string, voters []string) {
	g.lastDisk++
	g.start(&node{config: core.Config{
		ID: name, Disk: g.lastDisk, Voters: voters, Heartbeat: 100 * time.Millisecond, Election: time.Second,
		MaxAppendBytes: 1, MaxInflightMessages: 8, MaxInflightBytes: 1 << 20,
	}})
}

// start starts or restarts a node from what it has saved.
func (g *group) start(n *node) {
	state := n.disk
	state.Entries = slices.Clone(state.Entries)
	c, err := core.New(n.config, state, n.now)
	require.NoError(g.t, err)
	n.Core, n.batch = c, nil
	g.nodes[n.config.ID] = n
}

// flush does what a driver does after each call.
func (g *group) flush(n *node) {
	for n.batch == nil && n.HasBatch() {
		batch, _ := n.NextBatch()
		n.batch = &batch
		if !g.slowSave {
			n.save()
		}
	}
	g.inTransit = append(g.inTransit, n.Messages...)
	n.Messages = nil
}

// silence lets two election timeouts pass on some nodes, whose timers are late.
func (g *group) silence(names string) {
	for _, name := range letters(names) {
		g.nodes[name].now += 2 * time.Second
	}
}

func (n *node) save() {
	n.disk.Hard = n.batch.Hard
	if entries := n.batch.Entries; len(entries) > 0 {
		n.disk.Entries = slices.Concat(n.disk.Entries[:entries[0].Index-1], entries)
	}
	n.batch = nil
	n.Saved(n.now)
}

// tick lets the next timer fire.
func (n *node) tick() {
	n.now = max(n.now, n.NextTick())
	n.Tick(n.now)
}

// log returns the entries in the memory of the node.
func (n *node) log() []core.Entry {
	entries := make([]core.Entry, 0, n.LastIndex())
	for i := uint64(1); i <= n.LastIndex(); i++ {
		entries = append(entries, n.Entries(i, i, 1)...)
	}
	return entries
}
