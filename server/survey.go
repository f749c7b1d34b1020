package server

import (
	"context"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/parley-go/parley/internal/raftguard"
)

// A dataQuery asks a node, which may be this one, what it has of a group.
type dataQuery func(ctx context.Context, node, group string) raftguard.Data

// answers has the names of the nodes that have given each answer about one group.
type answers map[raftguard.Data][]string

// maxQueries limits the calls in flight to one node, so that many groups do not fill the transport.
const maxQueries = 64

// survey asks all nodes about a group at the same time.
func (ask dataQuery) survey(ctx context.Context, nodes []string, group string) answers {
	kinds := make([]raftguard.Data, len(nodes))
	var all sync.WaitGroup
	for n, node := range nodes {
		all.Go(func() { kinds[n] = ask(ctx, node, group) })
	}
	all.Wait()
	result := answers{}
	for n, kind := range kinds {
		result[kind] = append(result[kind], nodes[n])
	}
	return result
}

// surveyNode asks a node about each group. A node that fails to answer gets no further calls.
func (ask dataQuery) surveyNode(ctx context.Context, node string, groups []string) []raftguard.Data {
	answering, giveUp := context.WithCancel(ctx)
	defer giveUp()
	kinds := make([]raftguard.Data, len(groups))
	var calls errgroup.Group
	calls.SetLimit(maxQueries)
	for g, group := range groups {
		if answering.Err() != nil {
			break
		}
		calls.Go(func() error {
			kinds[g] = ask(ctx, node, group)
			if kinds[g] == raftguard.Unknown {
				giveUp()
			}
			return nil
		})
	}
	_ = calls.Wait() // always nil
	return kinds
}
