package diagnose

import (
	"cmp"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"slices"
	"time"

	"github.com/parley-go/parley/gossip"
	"github.com/parley-go/parley/internal/callerror"
	"github.com/parley-go/parley/internal/ops/adminapi"
	"github.com/parley-go/parley/raft/lease"
	"github.com/parley-go/parley/transport"
)

// This file has the problems of gossip and of leases.

// Gossip returns the problems of a cluster.
func Gossip(s gossip.Status, hasQuorum bool) (problems []Problem) {
	if s.Err != nil {
		p := Problem{Kind: Stopped, Text: s.Err.Error(), NeedsRestart: !errors.Is(s.Err, gossip.ErrClosed)} // closing is part of a shutdown
		if errors.Is(s.Err, gossip.ErrNameTaken) {
			p.Text, p.Advice = "another process has the name of this node", "stop one of the two"
			p.Details, p.cutsOff = s.Err.Error(), true
		}
		return []Problem{p}
	}
	problems = discoveryProblems(s)
	if len(s.OtherCluster) > 0 {
		p := otherClusterName(s.OtherCluster)
		p.cutsOff = s.DiscoverErr != nil
		problems = append(problems, p)
	}
	silent := slices.Sorted(slices.Values(slices.Concat(s.Failed, s.Suspected)))
	if len(silent) > 0 {
		problems = append(problems, silentMembers(silent, "", ""))
	}
	p := Problem{Kind: NoQuorum, dependsOn: s.Failed}
	listsMajority := s.Joined && !s.Excluded && 2*s.Members > s.Size
	switch {
	case s.Isolated, listsMajority && !hasQuorum: // only silence takes the quorum of such a node
		p.Text, p.Advice = "this node is cut off, and hears from no other member", "repair its network"
	case hasQuorum:
		return problems
	case s.Excluded:
		p.Text, p.Advice = "other members have declared this node failed, and too few answer it", "repair its links to the other members"
		p.dependsOn = nil // the failed members may be excluded, too
	case !s.Joined:
		p.Text, p.Advice = "this node has not joined the cluster", "start the other nodes, or correct the seeds"
		p.dependsOn = slices.Concat(s.Failed, s.OtherCluster)
	default:
		p.Text = fmt.Sprintf("no quorum: this node sees %d of %s", s.Members, adminapi.Count(s.Size, "member"))
	}
	return append(problems, p)
}

// otherClusterName returns the problem that nodes have another cluster name. Neither side can tell
// which of them is wrong.
func otherClusterName(nodes []string) Problem {
	return Problem{
		Kind: OtherCluster, Nodes: nodes, Text: "this node has another cluster name than " + adminapi.Names(nodes),
		Advice: "stop the node whose cluster name or seeds are wrong, and correct them",
	}
}

// discoveryProblems returns the problem that the seeds are unknown. A node that has joined needs them
// only for its next start.
func discoveryProblems(s gossip.Status) []Problem {
	err, joined := s.DiscoverErr, s.Joined
	effect := "this node cannot find the others"
	if joined {
		effect = "a node that restarts may not find the others"
	}
	p := Problem{Kind: DiscoveryFailed, cutsOff: !joined, MustStay: joined && s.Members > 1}
	var dns *net.DNSError
	switch {
	case errors.As(err, &dns):
		p.Text = fmt.Sprintf("DNS does not resolve %s, so %s", adminapi.Name(dns.Name), effect)
		p.Advice, p.Details = "repair DNS, or correct the seeds", err.Error()
	case err == nil, joined && errors.Is(err, transport.ErrUnreachable): // silent members are reported as such
		return nil
	case len(s.OtherCluster) > 0 && errors.As(err, new(*callerror.OtherClusterError)): // a seed has answered
		return nil
	case errors.As(err, new(x509.UnknownAuthorityError)):
		p.Text = "the certificate of a seed is from an authority that this node does not trust, so " + effect
		p.Advice = "give both nodes certificates from the authority of the cluster, or correct the seeds"
		p.Details, p.needsPeers = err.Error(), true
	case errors.Is(err, transport.ErrUnreachable):
		p.Text, p.Advice = "no seed answers, so "+effect, "start the seeds, or repair the network"
		p.Details, p.needsPeers = err.Error(), true
	default:
		p.Text, p.Advice = effect+", because discovery fails", "repair it, or correct the seeds"
		p = p.withError(err)
	}
	return []Problem{p}
}

// Leases returns the problems of the periodic jobs of a process.
func Leases(s lease.Stats) (problems []Problem) {
	for _, job := range s.Overdue {
		text := fmt.Sprintf("the job %s is %s overdue (%s)", adminapi.Name(job.Name), adminapi.Age(job.Late), job.Reason)
		advice := "see the log of " + adminapi.Name(cmp.Or(job.Holder, "this node"))
		problems = append(problems, Problem{Kind: JobOverdue, Text: text, Advice: advice, needsLeader: true})
	}
	for _, job := range s.Failing {
		text := fmt.Sprintf("the job %s has failed in its slot %s", adminapi.Name(job.Name), job.Slot.Format(time.RFC3339))
		problems = append(problems, Problem{Kind: JobFailed, Text: text, Advice: "see the log of this node"}.withError(errors.New(job.Reason)))
	}
	problems = append(problems, nearLeaseLimit(s.GroupSessions, lease.MaxSessions, "sessions", "close the Leases that are not used")...)
	return append(problems, nearLeaseLimit(s.GroupHeld+s.GroupWaiting, lease.MaxLeases, "held leases and waiting calls", "look for leases that are never released")...)
}

// nearLeaseLimit returns a problem if a group of leases has used three quarters of a limit.
func nearLeaseLimit(used, limit int, what, remedy string) []Problem {
	if used < limit-limit/4 {
		return nil
	}
	return nearLimit(fmt.Sprintf("the group has %d %s, and the limit is %d", used, what, limit), "calls fail at the limit, so "+remedy+", or use several groups")
}

// UnlistedLeases returns the problem that the group of the leases has not answered.
func UnlistedLeases(err error) Problem {
	return Problem{Kind: StatusUnknown, Text: "the leases cannot be listed", Advice: "check their Raft group", Details: err.Error(), needsLeader: true}
}
