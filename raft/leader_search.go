package raft

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/parley-go/parley/transport"
)

// A leaderSearch asks the nodes of a group for their leader, on behalf of a Client.
type leaderSearch struct {
	requests *requester
	nodes    []string
	services []string
	term     uint64 // the lowest term of the leader
	askWhy   bool   // also ask the nodes why they have no leader
}

// run asks all nodes at the same time, until accept returns nil for a response. Otherwise the
// error is transport.ErrClosed, or has one reason for each node.
func (s *leaderSearch) run(ctx context.Context, accept func(service string, response []byte) error) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	errs := make([]error, len(s.nodes)*len(s.services))
	reports := make([]nodeReport, len(errs))
	var requests sync.WaitGroup
	for i := range errs {
		to := requestTarget{s.nodes[i/len(s.services)], s.services[i%len(s.services)], leaderTimeout}
		requests.Go(func() {
			response, err := s.requests.call(ctx, to, &request{op: opLeader, data: binary.AppendUvarint(nil, s.term)})
			if err == nil {
				err = accept(to.service, response)
			}
			if errs[i] = err; err == nil {
				cancel()
			}
		})
		if s.askWhy {
			requests.Go(func() { reports[i], _ = s.requests.report(ctx, to) }) // errs[i] has the error
		}
	}
	requests.Wait()
	if slices.Contains(errs, nil) {
		return nil
	}
	reasons := make([]string, len(s.nodes))
	for i, err := range errs {
		if errors.Is(err, transport.ErrClosed) {
			return err
		}
		if node := i / len(s.services); reasons[node] == "" || !errors.Is(err, transport.ErrNoService) {
			reasons[node] = fmt.Sprintf("[%s: %s]", s.nodes[node], cmp.Or(reports[i].reason, err.Error()))
		}
	}
	return errors.New(strings.Join(reasons, " "))
}
