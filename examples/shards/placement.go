package main

import (
	"fmt"
	"slices"
	"strconv"

	"github.com/parley-go/parley/ring"
)

// Neither number may change once there is data, because nothing moves keys between shards.
const (
	shardCount = 20
	copies     = 3
)

func shardOf(key string) int { return int(ring.Hash(key) % shardCount) }

func groupName(shard int) string { return fmt.Sprintf("shard-%02d", shard) }

// A placement has the owners of each shard. The first owner should be its leader.
type placement [shardCount][]string

// place puts the shards on nodes. The ring has the positions in the list, not the names. So a node that
// takes the position of another gets exactly its shards, and no other shard moves.
func place(nodes []string) (p placement, err error) {
	positions, names := make([]ring.Node, len(nodes)), map[string]string{}
	for i, name := range nodes {
		positions[i].Name = strconv.Itoa(i)
		names[positions[i].Name] = name
	}
	r, err := ring.New(ring.Config{}, positions...)
	if err != nil {
		return p, err
	}
	for shard := range p {
		for _, position := range r.Owners(nil, groupName(shard), copies) {
			p[shard] = append(p[shard], names[position])
		}
	}
	return p, nil
}

// replaceRemoved gives the position of each node that is no longer a voter to a voter that has none.
func replaceRemoved(nodes, voters []string) []string {
	nodes = slices.Clone(nodes)
	for _, voter := range voters {
		free := slices.IndexFunc(nodes, func(name string) bool { return !slices.Contains(voters, name) })
		if free >= 0 && !slices.Contains(nodes, voter) {
			nodes[free] = voter
		}
	}
	return nodes
}
