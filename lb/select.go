package lb

import (
	"cmp"
	"math/bits"
	"slices"

	"github.com/parley-go/parley/internal/configtext"
)

// overprovisioning is how many times its usual load a backend is expected to handle. Envoy
// uses the same factor.
const overprovisioning = 1.4

// selectBackends sets the backends of a snapshot that Pick can choose, their shares, the backups and
// the ejected backends.
func (b *Balancer) selectBackends(s *snapshot, now int64) {
	for _, be := range b.order {
		if be.state() == Ejected {
			s.ejected = append(s.ejected, be)
		}
	}
	candidates := b.selectPriority(s)
	b.selectByZone(s, candidates, now)
	if len(s.backends) == len(candidates) {
		return
	}
	inUse := make(map[*backend]bool, len(s.backends))
	for _, be := range s.backends {
		inUse[be] = true
	}
	var unused []*backend // in other zones, or outside of the subset
	for _, be := range candidates {
		if !inUse[be] && be.state() == Available {
			unused = append(unused, be)
		}
	}
	slices.SortStableFunc(unused, comparePriorities) // in panic mode, their priorities can differ
	s.backups = append(unused, s.backups...)
}

func comparePriorities(x, y *backend) int { return cmp.Compare(x.priority(), y.priority()) }

// selectByZone adds the usable candidates to the snapshot. All candidates have the same
// priority, except in panic mode. Backends of this client's zone come first. Others are
// added if those of the zone cannot handle all calls.
func (b *Balancer) selectByZone(s *snapshot, candidates []*backend, now int64) {
	local, remote := b.splitByZone(candidates)
	localTotal := b.addUsable(s, local, now)
	localCount := len(s.backends)
	localZoneShare := b.localZoneShare(local, s.backends)
	if localZoneShare >= 1-roundingTolerance {
		return
	}
	remoteTotal := b.addUsable(s, remote, now)
	if localTotal == 0 || remoteTotal == 0 {
		return
	}
	for i := range s.shares {
		if i < localCount {
			s.shares[i] *= localZoneShare / localTotal
		} else {
			s.shares[i] *= (1 - localZoneShare) / remoteTotal
		}
	}
}

// addUsable adds the candidates that can get calls to the snapshot, up to the size of the
// subset. It returns the sum of their shares.
func (b *Balancer) addUsable(s *snapshot, candidates []*backend, now int64) (total float64) {
	for _, be := range candidates {
		state := be.state()
		usable := state == Available || s.panicMode && state != Draining
		if usable && len(s.backends) < b.subsetSize() {
			share := b.weight(be) * b.slowStartFactor(s, be, now)
			s.backends = append(s.backends, be)
			s.shares = append(s.shares, share)
			total += share
		}
	}
	return total
}

// localZoneShare returns which part of the calls the usable backends of this zone can handle.
// It compares their weight with the weight that would be usable if all were healthy.
func (b *Balancer) localZoneShare(local, usable []*backend) float64 {
	var usableWeight, healthyWeight float64
	for _, be := range usable {
		usableWeight += b.weight(be)
	}
	count := 0
	for _, be := range local {
		if !be.draining.Load() && count < b.subsetSize() {
			healthyWeight += b.weight(be)
			count++
		}
	}
	if healthyWeight == 0 {
		return 0
	}
	return overprovisioning * usableWeight / healthyWeight
}

func (b *Balancer) subsetSize() int { return cmp.Or(b.config.Subset, len(b.order)) }

// weight returns the weight of a backend, or 1 if the policy ignores weights.
func (b *Balancer) weight(be *backend) float64 {
	if b.policy == roundRobin || b.policy == maglev {
		return 1
	}
	return float64(be.config.Load().Weight)
}

// selectPriority returns the backends of the best priority that has enough available ones, and
// sets the backups of s to the available ones with a lower priority. If no priority has enough,
// it sets panicMode and returns all backends.
func (b *Balancer) selectPriority(s *snapshot) []*backend {
	rest := b.order
	if !slices.IsSortedFunc(rest, comparePriorities) {
		rest = slices.SortedStableFunc(slices.Values(rest), comparePriorities)
	}
	for len(rest) > 0 {
		end := slices.IndexFunc(rest, func(be *backend) bool { return be.priority() != rest[0].priority() })
		if end < 0 {
			end = len(rest)
		}
		if b.enoughAvailable(rest[:end]) {
			for _, be := range rest[end:] {
				if be.state() == Available {
					s.backups = append(s.backups, be)
				}
			}
			return rest[:end]
		}
		rest = rest[end:]
	}
	s.panicMode = slices.ContainsFunc(b.order, func(be *backend) bool { return !be.draining.Load() })
	return b.order
}

// enoughAvailable reports whether as many backends are available as Config.PanicThreshold
// demands, and at least one.
func (b *Balancer) enoughAvailable(backends []*backend) bool {
	var available, notDraining int
	for _, be := range backends {
		state := be.state()
		if state == Available {
			available++
		}
		if state != Draining {
			notDraining++
		}
	}
	threshold := b.config.PanicThreshold*float64(notDraining) - roundingTolerance
	return available > 0 && float64(available) >= threshold
}

// splitByZone returns those of the backends that are in this client's zone, and all others,
// both in the order in which the client uses them. If the client has no zone, or if its zone
// has fewer than Config.ZoneMinimum backends, all are remote.
func (b *Balancer) splitByZone(backends []*backend) (local, remote []*backend) {
	if b.prefersZone() {
		for _, be := range backends {
			if b.isLocal(be) {
				local = append(local, be)
			} else {
				remote = append(remote, be)
			}
		}
	}
	if len(local) < b.config.ZoneMinimum {
		local, remote = nil, backends
	}
	return b.subsetOrder(local), b.subsetOrder(remote)
}

// prefersZone reports whether the backends of this client's zone come first.
func (b *Balancer) prefersZone() bool { return b.config.Zone != "" && !b.policy.hashes() }

// isLocal reports whether a backend is in the zone that this client prefers.
func (b *Balancer) isLocal(be *backend) bool {
	return b.prefersZone() && configtext.Trim(be.config.Load().Zone) == b.config.Zone
}

// subsetOrder returns the backends in the order in which this client adds them to its
// subset. All clients arrange the backends in the same circle. Each begins at its own place,
// so that the subsets cover the circle evenly.
func (b *Balancer) subsetOrder(backends []*backend) []*backend {
	n := uint64(len(backends))
	if b.config.Subset == 0 || n == 0 {
		return backends
	}
	circle := slices.Clone(backends)
	slices.SortFunc(circle, func(x, y *backend) int {
		return cmp.Or(cmp.Compare(x.subsetPosition, y.subsetPosition), cmp.Compare(x.name, y.name))
	})
	var first uint64
	if b.config.Clients > 0 {
		first = uint64(b.config.Client) * n / uint64(b.config.Clients)
	} else {
		first, _ = bits.Mul64(b.randomStart, n) // a random index below n
	}
	return slices.Concat(circle[first:], circle[:first])
}
