package server

import (
	"context"
	"sync"

	"golang.org/x/sync/errgroup"
)

// A dataKind says what a node has of a group.
type dataKind int

const (
	unknownData dataKind = iota // the node has not answered
	noData
	backupData // a restored backup, and nothing after it
	groupData
	closedLog // a log of an added group that the node does not run
)

// A dataQuery asks a node, which may be this one, what it has of a group.
type dataQuery func(ctx context.Context, node, group string) dataKind

// answers has the names of the nodes that have given each answer about one group.
type answers map[dataKind][]string

// maxQueries limits the calls in flight to one node, so that many groups do not fill the transport.
const maxQueries = 64

// survey asks each node about each group, and returns the answers in the order of the groups. A node
// that fails to answer gets no further calls.
func (ask dataQuery) survey(ctx context.Context, nodes []string, groups ...string) []answers {
	kinds := make([][]dataKind, len(nodes))
	var all sync.WaitGroup
	for n, node := range nodes {
		all.Go(func() { kinds[n] = ask.surveyNode(ctx, node, groups) })
	}
	all.Wait()
	result := make([]answers, len(groups))
	for g := range groups {
		result[g] = answers{}
		for n, node := range nodes {
			kind := kinds[n][g]
			result[g][kind] = append(result[g][kind], node)
		}
	}
	return result
}

func (ask dataQuery) surveyNode(ctx context.Context, node string, groups []string) []dataKind {
	answering, giveUp := context.WithCancel(ctx)
	defer giveUp()
	kinds := make([]dataKind, len(groups))
	var calls errgroup.Group
	calls.SetLimit(maxQueries)
	for g, group := range groups {
		if answering.Err() != nil {
			break
		}
		calls.Go(func() error {
			kinds[g] = ask(ctx, node, group)
			if kinds[g] == unknownData {
				giveUp()
			}
			return nil
		})
	}
	_ = calls.Wait() // always nil
	return kinds
}
