package server

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"time"

	"github.com/parley-go/parley/internal/disk"
	"github.com/parley-go/parley/internal/firststart"
	"github.com/parley-go/parley/internal/machine"
	"github.com/parley-go/parley/internal/wait"
	"github.com/parley-go/parley/raft"
)

// No node can tell a first start from one after the loss of its disk, so an operator must say it to a running
// node. This file takes that request, and new_group.go keeps the permission, which is never stored.
// docs/internals/raft-guard.md says what keeps the request out of each start.

// StartNewCluster lets a new cluster begin, empty or from a backup, as soon as its first voters run.
// Call it once, on one of those voters. It does not wait. The permission ends with the server, and when
// the node sees another one with data. A server without Seeds needs no call.
//
// It is for tests and demonstrations. A service needs no code: its operator runs "parley init DIR", or the
// program with -init-cluster DIR. Never call it at each start, because a service that lacks its volumes
// would then begin again, empty.
//
// It returns an error if this node is not a first voter, or knows that the cluster has data, and
// raft.ErrClosed after Close.
func (s *Server) StartNewCluster() error {
	if s.closing.Load() {
		return raft.ErrClosed
	}
	answer, newGroups := s.judgeRequest()
	if err := answer.Err(); err != nil {
		return fmt.Errorf("server: StartNewCluster: %w", err)
	}
	s.permit(newGroups)
	return nil
}

// judgeRequest returns the answer to a request for a new cluster, and the guards of the groups that may begin.
// One group can be new beside the other, after a crash during the first start, or a restore of only one.
func (s *Server) judgeRequest() (answer firststart.Answer, newGroups []*newGroupGuard) {
	answer = firststart.HasData
	for i, node := range []*raft.Node{s.Node, s.Leases.Node()} {
		switch guard := s.guards[i]; {
		case guard.hasData(s.taskContext) || len(guard.findNodesWithData(s.taskContext)) > 0:
		case node.Status().Membership.IsVoter(s.config.Name):
			newGroups = append(newGroups, guard)
		default:
			answer = firststart.NoVoter
		}
	}
	if len(newGroups) > 0 {
		return firststart.Accepted, newGroups
	}
	return answer, nil
}

func (s *Server) permit(newGroups []*newGroupGuard) {
	for _, guard := range newGroups {
		s.config.Logger.Info("server: a new cluster starts on request", "node", s.config.Name, "group", guard.group)
		guard.permitted.Store(true)
	}
}

// requestPoll is the time between two looks for a request.
const requestPoll = 500 * time.Millisecond

// answerRequests answers "parley init" until ctx ends. It goes on when the node has data, so that a needless
// command learns the cause. The caller has locked the logs, so no other server reads the requests.
func (s *Server) answerRequests(ctx context.Context) {
	c := &s.config
	files := machine.Of(c.Machine).Disk
	if err := firststart.Discard(files, c.Dir); err != nil {
		c.Logger.Warn("server: an old request for a new cluster cannot be removed, so this node answers none; "+
			"remove the file, and restart the node", "node", c.Name, "error", err)
		return
	}
	var failing bool
	for wait.Slept(ctx, requestPoll) {
		err := s.answerRequest(files)
		if err != nil && !failing {
			c.Logger.Warn("server: a request for a new cluster cannot be answered", "node", c.Name, "error", err)
		}
		failing = err != nil
	}
}

// answerRequest answers a request, if there is one. The reply uses the request up, so only a reply gives a permission.
func (s *Server) answerRequest(files disk.FS) error {
	if !firststart.IsRequested(files, s.config.Dir) {
		return nil
	}
	answer, newGroups := s.judgeRequest()
	err := firststart.Reply(files, s.config.Dir, answer)
	switch {
	case errors.Is(err, fs.ErrNotExist): // the command has given up
		return nil
	case err != nil:
		return err
	}
	s.permit(newGroups)
	return nil
}

// requestNewClusterAndExit is the flag -init-cluster. It exits, so that it cannot stay among the arguments of a service.
func requestNewClusterAndExit(dir string) error {
	if err := firststart.Request(context.Background(), disk.OS{}, dir); err != nil {
		fmt.Fprintln(os.Stderr, "-init-cluster:", err)
		os.Exit(1)
	}
	fmt.Println(firststart.Success)
	os.Exit(0)
	return nil
}

// needsSeeds is why a server without seeds stays alone. It needs no permission, so with other members it would
// start a second cluster after the loss of its disk.
const needsSeeds = "a server without Config.Seeds can have no other members, so restart it with the addresses of all nodes (flag -seeds)"

// checkAloneWithoutSeeds returns an error if the server has no seeds, and a group has other members.
func (s *Server) checkAloneWithoutSeeds(node *raft.Node) error {
	status := node.Status()
	m := status.Membership
	others := slices.Concat(m.Voters, m.Outgoing, m.Learners)
	others = slices.DeleteFunc(others, func(name string) bool { return name == status.Node })
	if len(s.config.Seeds) > 0 || len(others) == 0 {
		return nil
	}
	slices.Sort(others)
	return fmt.Errorf("%w: Config.Seeds is empty, and the group %q has the members %q: %s",
		ErrInvalid, status.Group, slices.Compact(others), needsSeeds)
}
