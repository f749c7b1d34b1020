package metrics_test

import (
	"fmt"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/quorum"
	"github.com/parley-go/parley/ring"
	"github.com/parley-go/parley/transport/sim"
)

// quorumStories lists the stories of a quorum store.
var quorumStories = []story{
	{name: "a quorum store is deployed and scales out", run: inQuorumCluster(func(c *quorumCluster) {
		for _, name := range voters {
			require.NoError(c.T(), c.stores[name].Close())
			c.kill(name)
			time.Sleep(time.Minute)
			c.start(c.Restart(name, nil))
			c.writeKeys(name)
			time.Sleep(15 * time.Second)
		}
		c.start(c.Join("d"))
		time.Sleep(3 * time.Minute)
		nodes := append(c.stores["a"].Status().Epoch.Nodes, ring.Node{Name: "d"})
		require.NoError(c.T(), c.stores["a"].Reconfigure(c.ctx, quorum.Epoch{Number: 1, Nodes: nodes}))
		c.writeKeys("d")
		time.Sleep(17 * time.Minute)
	})},

	{name: "a quorum store loses a node", alerts: []string{"ParleyMemberUnreachable"}, run: inQuorumCluster(func(c *quorumCluster) {
		c.kill("c")
		time.Sleep(8 * time.Minute)
		c.writeKeys("a")
	})},
	{name: "a quorum store loses its majority", alerts: []string{"ParleyMemberUnreachable", "ParleyNoQuorum"}, run: inQuorumCluster(func(c *quorumCluster) {
		c.kill("b")
		c.kill("c")
		time.Sleep(8 * time.Minute)
	})},
	{name: "the disk of a quorum node fails", alerts: []string{"ParleyPartStopped"}, run: inQuorumCluster(func(c *quorumCluster) {
		c.disks["c"].fails.Store(true)
		c.writeKeys("a")
		time.Sleep(4 * time.Minute)
	})},
}

type quorumCluster struct {
	*monitor
	stores map[string]*quorum.Store
	disks  map[string]*failingStorage
}

// inQuorumCluster returns a function that calls run when three nodes have some keys.
func inQuorumCluster(run func(c *quorumCluster)) func(*monitor) {
	return func(m *monitor) {
		c := &quorumCluster{m, map[string]*quorum.Store{}, map[string]*failingStorage{}}
		for _, name := range voters {
			c.start(c.Join(name))
		}
		for _, name := range voters {
			c.writeKeys(name)
		}
		run(c)
	}
}

func (c *quorumCluster) start(machine *sim.Transport) {
	name := machine.Local()
	if c.disks[name] == nil {
		c.disks[name] = &failingStorage{Storage: quorum.NewMemory()}
	}
	c.stores[name] = startQuorumNode(c.World, machine, c.disks[name])
	require.NoError(c.T(), c.watch(name).Add("carts", c.stores[name]))
}

// writeKeys waits until a node is ready, and writes through it.
func (c *quorumCluster) writeKeys(name string) {
	require.NoError(c.T(), c.stores[name].Ready(c.ctx))
	for i := range 10 {
		_, err := c.stores[name].Put(c.ctx, fmt.Sprint("cart-", i), nil, quorum.Version{})
		require.NoError(c.T(), err)
	}
}
