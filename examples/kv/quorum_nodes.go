package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"

	"github.com/parley-go/parley/quorum"
	"github.com/parley-go/parley/ring"
)

// setMember adds or removes one node in a new epoch, and returns the new members when the
// data has moved. Only the operator decides this. If gossip did, each side of a partition
// would remove the other side, and both would accept writes.
func (s *quorumStore) setMember(ctx context.Context, name string, member bool) ([]string, error) {
	epoch := s.store.Status().Epoch
	names := nodeNames(epoch)
	switch i := slices.Index(names, name); {
	case len(names) == 0:
		return nil, errors.New("this node is not added yet: send NODES to a node that stores data")
	case !member && i < 0 && !s.knowsNode(name):
		return nil, fmt.Errorf("there is no node %q: the nodes are %q", shorten([]byte(name)), names)
	case member == (i >= 0): // a repeated command finishes the present epoch
	case member:
		if err := s.checkJoiner(name); err != nil {
			return nil, err
		}
		epoch = quorum.Epoch{Number: epoch.Number + 1, Nodes: ringNodes(append(names, name))}
	case len(names) <= s.replicas:
		return nil, fmt.Errorf("each key needs %d nodes: add another node first", s.replicas)
	default:
		epoch = quorum.Epoch{Number: epoch.Number + 1, Nodes: ringNodes(slices.Delete(names, i, i+1))}
	}
	switch err := s.store.Reconfigure(ctx, epoch); {
	case errors.Is(err, quorum.ErrInvalid) || errors.Is(err, quorum.ErrEpoch):
		return nil, err // a client that repeated the command could undo an abort
	case err != nil:
		return nil, replyError("TRYAGAIN " + err.Error())
	}
	return nodeNames(epoch), nil
}

// knowsNode reports whether a name may be that of a former member.
func (s *quorumStore) knowsNode(name string) bool {
	return slices.Contains(slices.Concat(s.firstNodes, aliveNodes(s.gossip), s.gossip.Status().Failed), name) ||
		slices.ContainsFunc(s.store.Status().Peers, func(p quorum.PeerStatus) bool { return p.Node == name })
}

// replicasKey is the key in gossip under which a node publishes its number of replicas.
const replicasKey = "replicas"

// checkJoiner returns an error if a node cannot become a member.
func (s *quorumStore) checkJoiner(name string) error {
	for m := range s.gossip.Members() {
		if m.Name != name {
			continue
		}
		if replicas := m.Value(replicasKey); replicas != "" && replicas != strconv.Itoa(s.replicas) {
			return fmt.Errorf("node %q stores %s copies of each key, unlike this cluster: start it with -replicas %d", name, replicas, s.replicas)
		}
		return nil
	}
	return fmt.Errorf("gossip has not found node %q: start it first", shorten([]byte(name)))
}

func ringNodes(names []string) (nodes []ring.Node) {
	for _, name := range names {
		nodes = append(nodes, ring.Node{Name: name})
	}
	return nodes
}

func nodeNames(epoch quorum.Epoch) (names []string) {
	for _, node := range epoch.Nodes {
		names = append(names, node.Name)
	}
	slices.Sort(names)
	return names
}
