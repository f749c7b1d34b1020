package tcp

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/parley-go/parley/internal/callerror"
	"github.com/parley-go/parley/transport"
)

const (
	// maxClusterName is how many bytes the name of a cluster has in a hello.
	maxClusterName = 128
	// maxForeignNodes is how many nodes of other clusters a node remembers.
	maxForeignNodes = 32
)

// A ForeignNode is a node that has another Config.Cluster than this one.
type ForeignNode struct {
	// Name is its node name. A member of this cluster may have the same one.
	Name string
	// Cluster is the name of its cluster. A name of more than 128 bytes is shortened.
	Cluster string
	// Address is the remote address of the refused connection.
	Address string
}

// shortClusterName returns the name of a cluster as a hello has it. The end of a long name is
// replaced by a hash of the whole, so that different names stay different.
func shortClusterName(name string) string {
	if len(name) <= maxClusterName {
		return name
	}
	end := fmt.Sprintf("...%x", sha256.Sum256([]byte(name)))
	return name[:maxClusterName-len(end)] + end
}

// checkCluster returns an error if the sender of a hello belongs to another cluster, and then
// records the sender for Stats. The hello may be a refusal.
func (t *Transport) checkCluster(sock *socket, h *hello) error {
	own, other := t.config.Cluster, shortClusterName(h.cluster)
	if own == "" || other == "" || own == other {
		return nil
	}
	if err := transport.CheckName("node", h.name); err != nil {
		return err
	}
	if err := sock.checkName(h.name, t.config.VerifyName); err != nil {
		return err
	}
	t.foreign.add(ForeignNode{Name: h.name, Cluster: other, Address: remoteAddress(sock.raw)})
	return &callerror.OtherClusterError{Node: h.name, Cluster: other, Local: t.name, LocalCluster: own}
}

// foreignNodes has the nodes of other clusters that this node has met. They are not among its
// peers, because they must not affect a member of the same name. The zero value is ready to use.
type foreignNodes struct {
	mu       sync.Mutex
	refusals []foreignRefusal // oldest first, one for each name
}

type foreignRefusal struct {
	node ForeignNode
	at   time.Time
}

func (f *foreignNodes) add(node ForeignNode) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.removeLocked(node.Name)
	if len(f.refusals) == maxForeignNodes {
		f.refusals = slices.Delete(f.refusals, 0, 1)
	}
	f.refusals = append(f.refusals, foreignRefusal{node: node, at: time.Now()})
}

// remove is called when a node has passed the check, because it may be the foreign node with a
// corrected configuration. If it is not, the next attempt of the foreign node adds the name again.
func (f *foreignNodes) remove(name string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.removeLocked(name)
}

func (f *foreignNodes) removeLocked(name string) {
	f.refusals = slices.DeleteFunc(f.refusals, func(r foreignRefusal) bool { return r.node.Name == name })
}

// recent returns the nodes that were refused within keepPeer, sorted by name.
func (f *foreignNodes) recent() (nodes []ForeignNode) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, r := range f.refusals {
		if time.Since(r.at) < keepPeer {
			nodes = append(nodes, r.node)
		}
	}
	slices.SortFunc(nodes, func(a, b ForeignNode) int { return cmp.Compare(a.Name, b.Name) })
	return nodes
}
