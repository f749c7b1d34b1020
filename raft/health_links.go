package raft

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/parley-go/parley/raft/internal/peer"
)

// Followers send nothing to each other while they have a leader. So a broken link between two of
// them shows only when the leader stops, unless a health check tries the links.

// A linkCheck is what a voter says about its links to the other voters.
type linkCheck struct {
	unreachable []string
	err         error // the voter has not answered
}

// A runningLinkCheck is the first check of the links of a voter.
type runningLinkCheck struct {
	cancel context.CancelFunc
	result chan linkCheck
}

// runningLinkChecks has them by the name of the voter.
type runningLinkChecks map[string]runningLinkCheck

// startLinkChecks does not wait for the leader, because the calls may have to dial twice in turn.
func (c healthCheck) startLinkChecks(ctx context.Context, m Membership) runningLinkChecks {
	checks := runningLinkChecks{}
	for _, name := range sortedNames(m.Voters, m.Outgoing) {
		ctx, cancel := context.WithCancel(ctx)
		result := make(chan linkCheck, 1)
		checks[name] = runningLinkCheck{cancel, result}
		go func() {
			defer close(result)
			result <- c.links(ctx, linkQuestion{voter: name})
		}()
	}
	return checks
}

// finish returns the result for a member, which is empty for a learner and after discard.
func (checks runningLinkChecks) finish(m MemberHealth) linkCheck {
	check, ok := checks[m.Node]
	if !ok {
		return linkCheck{}
	}
	if m.Silent {
		check.cancel()
	}
	return <-check.result
}

// discard ends all checks, and waits for them.
func (checks runningLinkChecks) discard() {
	for _, check := range checks {
		check.cancel()
		<-check.result
	}
}

// links asks a voter to call the other voters. They get half of the time that is left, and at most an
// election timeout. A dial that takes longer goes on, and serves the second chance.
func (c healthCheck) links(ctx context.Context, question linkQuestion) linkCheck {
	n, left := c.local, time.Until(c.end)
	timeout := min(left/2, n.config.Election)
	v := n.view()
	question.voters = fmt.Sprintf("%q", sortedNames(v.membership.Voters, v.membership.Outgoing))
	check := func(ctx context.Context) (linkCheck, bool) {
		if question.voter == n.name {
			unreachable := unreachableVoters(ctx, n, timeout)
			after := n.view()
			return linkCheck{unreachable: unreachable}, after.ended == nil && after.membershipIndex == v.membershipIndex
		}
		target := n.target(question.voter)
		target.Timeout = min(time.Until(c.end), c.limit+timeout)
		r, err := n.askForLinks(ctx, target, timeout)
		if err != nil { // the voter may lack only this group
			return linkCheck{err: err}, !errors.As(err, new(*peer.RemoteError)) && !errors.Is(err, ErrClosed)
		}
		return linkCheck{unreachable: r.Unreachable}, r.Saved >= v.membershipIndex // otherwise it may know other voters
	}
	return n.host.linkChecks.check(ctx, linkRequest{question: question, timeout: timeout, slack: n.config.Election / 10, check: check})
}

// repeatFailedLinks gives the links between voters that answer a second chance, in the time that is
// left. After a voter has restarted, the transports of the others may pause before they dial it, and
// its own check has only now ended that pause. A voter may also just have learned that the node that
// asks is a member.
func (c healthCheck) repeatFailedLinks(ctx context.Context, members []MemberHealth, checks []linkCheck) {
	answers := func(name string) bool {
		return slices.ContainsFunc(members, func(m MemberHealth) bool { return m.Node == name && !m.Silent })
	}
	var silent []string
	for _, m := range members {
		if m.Silent {
			silent = append(silent, m.Node)
		}
	}
	var requests sync.WaitGroup
	for i, first := range checks {
		failed := first.err != nil || slices.ContainsFunc(first.unreachable, answers)
		if failed && !members[i].Silent {
			question := linkQuestion{voter: members[i].Node, silent: fmt.Sprintf("%q", silent), second: true}
			requests.Go(func() { checks[i] = first.merge(c.links(ctx, question)) })
		}
	}
	requests.Wait()
}

// merge returns the result of two checks of one voter. A link works if it has worked in one of them.
func (first linkCheck) merge(second linkCheck) linkCheck {
	switch {
	case second.err != nil:
		return first
	case first.err != nil:
		return second
	}
	hasAnswered := func(name string) bool { return !slices.Contains(second.unreachable, name) }
	return linkCheck{unreachable: slices.DeleteFunc(first.unreachable, hasAnswered)}
}

// checkLinks answers the request of healthCheck.links.
func (n *Node) checkLinks(ctx context.Context, timeout time.Duration) peer.Report {
	unreachable := unreachableVoters(ctx, n.local, min(timeout, n.config.Election))
	r := n.local.report()
	r.Unreachable = unreachable
	return r
}

// unreachableVoters returns the other voters that do not answer within a timeout.
func unreachableVoters(ctx context.Context, r *replica, timeout time.Duration) []string {
	m := r.view().membership
	voters := without(sortedNames(m.Voters, m.Outgoing), r.name)
	var requests sync.WaitGroup
	for i, name := range voters {
		requests.Go(func() {
			target := r.target(name)
			target.Timeout = timeout
			_, err := r.askForReport(ctx, target)
			if err == nil {
				voters[i] = ""
			}
		})
	}
	requests.Wait()
	return without(voters, "")
}

// addLinks sets Unreachable from the checks, which are in the order of Members. A voter whose links
// are unknown is not healthy.
func (h *Health) addLinks(checks []linkCheck) {
	var answered []string
	for i, check := range checks {
		m := &h.Members[i]
		if check.err != nil && m.Problem == "" {
			m.Problem = fmt.Sprintf("the node has not checked its links to the other voters: %v", check.err)
		}
		if check.err == nil && m.Voter && !m.Silent {
			answered = append(answered, m.Node)
		}
	}
	for i, check := range checks {
		others := slices.DeleteFunc(check.unreachable, func(name string) bool { return !slices.Contains(answered, name) })
		if len(others) == 0 {
			continue
		}
		if h.Unreachable == nil {
			h.Unreachable = map[string][]string{}
		}
		h.Unreachable[h.Members[i].Node] = others
	}
}

// countConnected returns the size of a subset of the voters in which all reach each other. One
// voter that reaches a majority is not enough, because its log may be too short to win an election.
// The search drops the voter with the most broken links until none is left, so it may miss a larger
// subset.
func (h Health) countConnected(voters []string) int {
	voters = slices.Clone(voters)
	for {
		worst, most := "", 0
		for _, name := range voters {
			if broken := h.countBrokenLinks(name, voters); broken > most {
				worst, most = name, broken
			}
		}
		if most == 0 {
			return len(voters)
		}
		voters = without(voters, worst)
	}
}

// countBrokenLinks counts the voters that a node cannot reach, or that cannot reach it.
func (h Health) countBrokenLinks(node string, voters []string) (count int) {
	for _, other := range voters {
		if slices.Contains(h.Unreachable[node], other) || slices.Contains(h.Unreachable[other], node) {
			count++
		}
	}
	return count
}
