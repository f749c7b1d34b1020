package gossip_test

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/stretchr/testify/require"
)

// An ending is the way in which a pod stops.
type ending string

const (
	leaves  ending = "leave"
	drains  ending = "drain" // it calls Leave, and runs for drainTime more
	crashes ending = "crash"
)

const (
	drainTime    = 25 * time.Second
	startDelay   = 2 * time.Second  // from the end of a pod to the start of the next one
	readyTimeout = 10 * time.Second // after which a rollout goes on anyway
	minReadyTime = 10 * time.Second // from the readiness of a pod to the next change
	settleTime   = 80 * time.Second // longer than any timeout of the protocol, except for ForgetAfter
)

// A replicaSet scales and replaces the pods of a deployment. From those changes, it works out
// which conditions of HasQuorum still hold.
type replicaSet struct {
	*deployment
	members  []string // that have not ended, oldest first
	views    map[string]*viewReader
	draining map[string]time.Time // until when

	failed          []string  // crashed members that may still count for the size
	lostLast        string    // the member whose crash has left a single one, which is still alone
	lostLastAt      time.Time // when it crashed
	staleUntil      time.Time // a pod that drains has missed the end of a member, and runs until then
	replacedTooSoon bool      // the only member was replaced before staleUntil
}

// joined returns the sorted names of the members that do not wait for a seed.
func (r *replicaSet) joined() []string {
	waits := func(name string) bool { return !r.pods[name].Status().Joined }
	return slices.DeleteFunc(slices.Sorted(slices.Values(r.members)), waits)
}

func (r *replicaSet) hasMajority() bool { return len(r.joined()) > len(r.failed) }

// nextName returns a new name with Discover. Otherwise it returns the first name that no member has, so
// that the seeds return.
func (r *replicaSet) nextName() string {
	if r.config.Discover != nil {
		return fmt.Sprint("p", r.starts)
	}
	for i := 0; ; i++ {
		if name := fmt.Sprint("p", i); !slices.Contains(r.members, name) {
			return name
		}
	}
}

// add starts a pod.
func (r *replicaSet) add(name string) {
	switch i := slices.Index(r.failed, name); {
	case len(r.pods) == 0: // no pod remembers the cluster
		r.failed = nil
		r.replacedTooSoon = false
	case r.lacksSeed(name): // the pod cannot join, so it replaces no member
	case i >= 0:
		r.failed = slices.Delete(r.failed, i, i+1)
	case len(r.failed) > 0 && r.hasMajority():
		r.failed = r.failed[1:]
	case len(r.failed) == 1 && time.Since(r.lostLastAt) <= startDelay: // the survivor still has its quorum
		r.failed = nil
	}
	if len(r.members) == 0 && time.Now().Before(r.staleUntil) {
		r.replacedTooSoon = true
	}
	r.lostLast = ""
	r.start(name)
	r.members = append(r.members, name)
	r.views[name] = readViews(r.T(), r.pods[name], "")
}

// addAndWait starts a pod, and waits as a rollout does.
func (r *replicaSet) addAndWait(name string) {
	for r.pods[name] != nil { // an earlier pod with this name drains
		r.pass(time.Second)
	}
	r.pass(startDelay)
	r.add(name)
	ctx, cancel := context.WithTimeout(r.T().Context(), readyTimeout)
	defer cancel()
	if err := r.pods[name].Ready(ctx); !r.lacksContact(name) {
		require.NoError(r.T(), err)
	}
	r.pass(minReadyTime)
}

// lacksContact reports whether Ready may wait, because the seeds lead a pod to no other member.
func (r *replicaSet) lacksContact(name string) bool {
	if r.isSeed(name) {
		return len(r.config.Seeds) > 1 && len(r.members) == 1
	}
	return r.lacksSeed(name)
}

// lacksSeed reports whether a pod needs a seed, and none of them is a member.
func (r *replicaSet) lacksSeed(name string) bool {
	return r.config.Discover == nil && !r.isSeed(name) && !slices.ContainsFunc(r.members, r.isSeed)
}

func (r *replicaSet) isSeed(name string) bool { return slices.Contains(r.config.Seeds, name) }

// isUndiscoveredSeed reports whether a pod is the only seed, and no other member has found it yet. That has
// no time limit, because the members may keep pinging its old address. They do not notice its crash.
func (r *replicaSet) isUndiscoveredSeed(name string) bool {
	return len(r.config.Seeds) == 1 && r.isSeed(name) && r.pods[name].Status().Size == 1
}

// end ends a member.
func (r *replicaSet) end(name string, how ending) {
	r.members = slices.DeleteFunc(r.members, func(member string) bool { return member == name })
	for _, until := range r.draining {
		if until.After(r.staleUntil) {
			r.staleUntil = until
		}
	}
	if how == crashes {
		r.failed = append(r.failed, name)
		if len(r.members) == 1 && !r.isUndiscoveredSeed(name) {
			r.lostLast = name
			r.lostLastAt = time.Now()
		}
	} else {
		require.NoError(r.T(), r.pods[name].Leave(r.T().Context()))
	}
	if how == drains {
		r.draining[name] = time.Now().Add(drainTime)
	} else {
		r.kill(name)
	}
}

// pass lets time pass, and stops the pods that have drained.
func (r *replicaSet) pass(d time.Duration) {
	for range d / time.Second {
		time.Sleep(time.Second)
		for name, until := range r.draining {
			if !time.Now().Before(until) {
				r.kill(name)
				delete(r.draining, name)
			}
		}
	}
	if d >= settleTime && r.hasMajority() {
		r.failed = nil
	}
}

func (r *replicaSet) grow(ending) { r.addAndWait(r.nextName()) }

func (r *replicaSet) shrink(how ending) { r.end(r.members[len(r.members)-1], how) }

func (r *replicaSet) loseOldest(how ending) { r.end(r.members[0], how) }

func (r *replicaSet) restart(how ending) {
	name := r.members[0]
	r.end(name, how)
	r.addAndWait(name)
}

// replaceAll is a rollout that ends each pod before it starts the next one.
func (r *replicaSet) replaceAll(how ending) {
	for _, old := range slices.Clone(r.members) {
		r.end(old, how)
		r.addAndWait(r.nextName())
	}
}

// surge is a rollout that starts each new pod before it ends an old one.
func (r *replicaSet) surge(how ending) {
	for _, old := range slices.Clone(r.members) {
		r.addAndWait(r.nextName())
		r.end(old, how)
	}
}
