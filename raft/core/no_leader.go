package core

import (
	"fmt"
	"slices"
	"strings"
)

// A noLeaderReport says why the last attempt of this node to become the leader has failed.
type noLeaderReport struct {
	missing []string
	reason  string
}

// MissingVoters returns the voters that did not count when this node tried to become the
// leader: they did not answer, have lost their disks, or belong to another group. It
// returns nil if there is a leader, or if this node has not tried for long enough.
func (c *Core) MissingVoters() []string { return c.noLeader.missing }

// NoLeaderReason tells an operator what is wrong with the MissingVoters, and what to do.
// It is empty if there are none.
func (c *Core) NoLeaderReason() string { return c.noLeader.reason }

// diagnoseNoLeader looks at the answers to the last pre-vote requests.
func (c *Core) diagnoseNoLeader() (r noLeaderReport) {
	var silent, otherGroup, newDisk []string
	groupExists := !c.isNewGroup()
	for _, p := range c.peers {
		switch {
		case !c.Membership().IsVoter(p.name):
		case p.otherGroup:
			otherGroup = append(otherGroup, p.name)
		case p.vote == voteUnknown:
			silent = append(silent, p.name)
		case c.isNewGroup() && c.log.last() >= restoredIndex && p.vote == voteRefused && p.hasCommittedEntries:
			otherGroup = append(otherGroup, p.name) // it was not restored from the backup
		case c.isNewGroup():
			groupExists = groupExists || p.vote == voteRefused && p.hasCommittedEntries && c.log.last() == 0
		case p.disk != c.registeredDisk(p.name):
			newDisk = append(newDisk, p.name)
		}
	}
	if groupExists && !c.Registered() {
		newDisk = append(newDisk, c.config.ID)
	}
	var reasons []string
	add := func(reason string, names []string) {
		if len(names) > 0 {
			reasons = append(reasons, reason+": "+strings.Join(names, ", "))
			r.missing = append(r.missing, names...)
		}
	}
	add("voters do not answer", silent)
	add("voters have new disks, which do not count yet", newDisk)
	add(fmt.Sprintf("voters belong to another group than %q", c.Membership().Voters), otherGroup)
	if len(reasons) == 0 {
		return r
	}
	advice := "if a majority of the disks is lost for good, use Recover"
	switch n := len(c.Membership().Voters); {
	case !groupExists:
		advice = fmt.Sprintf("the first leader needs %d of %d voters, so start them for the same group, or use Recover", bootstrapQuorum(n), n)
	case c.votersWithData(r.missing) > n/2:
		advice = "the other voters are a majority, so if this node was removed, add it again"
	case c.Registered() && len(newDisk) > 0:
		advice = "if they were restored from a backup, restore this node, too; " + advice
	}
	slices.Sort(r.missing)
	r.reason = strings.Join(append(reasons, advice), "; ")
	return r
}

// votersWithData counts the other voters that have refused their vote, have committed entries, and
// are not missing. A node with an empty log has no other way to tell them from those with new disks.
func (c *Core) votersWithData(missing []string) (count int) {
	for _, p := range c.peers {
		if c.Membership().IsVoter(p.name) && p.vote == voteRefused && p.hasCommittedEntries && !slices.Contains(missing, p.name) {
			count++
		}
	}
	return count
}
