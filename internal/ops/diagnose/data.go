package diagnose

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/parley-go/parley/cache"
	"github.com/parley-go/parley/crdt/replicate"
	"github.com/parley-go/parley/internal/disk"
	"github.com/parley-go/parley/internal/ops/adminapi"
	"github.com/parley-go/parley/pbft"
)

// This file has the problems of caches, replicated values and PBFT groups.

// Cache returns the problems of a cache.
func Cache(s cache.Stats) []Problem {
	var failures peerFailures
	for _, member := range slices.Sorted(maps.Keys(s.Unreachable)) {
		failures.addSilent(member, s.Unreachable[member])
	}
	return failures.all()
}

// Replicated returns the problems of a store of CRDTs.
func Replicated(s replicate.Status) (problems []Problem) {
	var failures peerFailures
	for _, p := range s.Peers {
		if p.Err != nil {
			failures.add(p.Name, p.Err)
		}
	}
	if s.Failed {
		problems = append(diskProblems("", Space{}, s.Err), stoppedPart(s.Err))
	} else if errors.Is(s.Err, disk.ErrLost) {
		problems = append(problems, storageFailure(s.Err))
	} else if s.Err != nil {
		p := Problem{Kind: StorageFailed, Text: "the store does not save its values", Advice: "see its log, and check its disk"}
		problems = append(diskProblems("", Space{}, s.Err), p.withError(s.Err))
	} else if !s.Ready {
		problems = append(problems, Problem{Kind: NotReady, Text: "this node has not caught up with a peer yet", dependsOn: failures.silent})
	}
	if n := len(s.Undecodable); n > 0 { // their names are keys of the store, which the status does not show
		problems = append(problems, Problem{
			Kind:    DataDamaged,
			Text:    fmt.Sprintf("this node cannot decode %s", adminapi.Count(n, "value")),
			Advice:  "stop any rollout or rollback, because a store without a Storage loses a value with the last node that can decode it",
			Details: "see Status.Undecodable",
		})
	}
	problems = append(problems, nearLimit(s.LimitReason, "updates that need more room fail at the limit, so raise it on all nodes, and see docs/problems.md")...)
	problems = append(problems, overloaded(s.OverloadReason)...)
	for _, p := range failures.all() {
		if p.Kind == MemberSilent { // a peer answers only with what it has saved
			p.Advice += "; a member whose disk stalls is silent too"
		}
		problems = append(problems, p)
	}
	return problems
}

// stoppedPart returns the problem of a part that has failed for good.
func stoppedPart(cause error) Problem {
	p := Problem{Kind: Stopped, Text: "this node has stopped", Advice: "remove the cause, and restart it", NeedsRestart: true, NotReady: true}
	return p.withError(cause)
}

// PBFT returns the problems of a node of package pbft.
func PBFT(s pbft.Status, peers []pbft.PeerStatus) []Problem {
	var failures peerFailures
	for _, p := range peers {
		if p.Silent != "" {
			failures.addSilent(p.Name, p.Silent)
		}
		if p.Rejected != "" {
			failures.problems = append(failures.problems, unhealthyMember(p.Name, "", "this node rejects its messages: "+p.Rejected))
		}
	}
	problems := append(failures.all(), overloaded(s.OverloadReason)...)
	if s.StorageErr != nil {
		problems = slices.Concat(diskProblems("", Space{}, s.StorageErr), []Problem{storageFailure(s.StorageErr)}, problems)
	}
	if s.QueryPanic != "" {
		problems = append(problems, Problem{Kind: MemberUnhealthy, Text: s.QueryPanic})
	}
	if s.Failed {
		return append(problems, stoppedPart(errors.New(s.Problem)))
	}
	if s.Problem == "" && s.Ready {
		return problems
	}
	if s.Problem == s.SnapshotFailure && s.Ready { // the node still votes
		return append(problems, Problem{Kind: SnapshotFailed, Text: s.Problem})
	}
	p := Problem{Kind: NoProgress, Text: cmp.Or(s.Problem, "the node has not caught up"), NotReady: !s.Ready}
	if tolerated := len(peers) / 3; len(failures.silent) > tolerated {
		p.dependsOn = failures.silent
	}
	return append(problems, p)
}
