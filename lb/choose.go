package lb

import "math"

// choose returns a backend according to the policy. The snapshot must have at least one. The
// result is nil only if a PolicyFunc chooses none.
func (s *snapshot) choose(b *Balancer, r *Request, now int64) *backend {
	switch b.policy {
	case roundRobin, weighted:
		if r.followsFailedDial() {
			// If the further dials took turns, all requests could begin with the same backend.
			return s.turns[b.random()%uint64(len(s.turns))]
		}
		return s.turns[b.turn.Add(1)%uint32(len(s.turns))]
	case random:
		return s.aliases[s.aliases.draw(uint32(b.random()))].backend
	case leastConnections:
		return s.leastLoaded(b.random(), r.Tried)
	case powerOfTwo:
		return s.lessLoadedOfTwo(b.random())
	case latencyAware:
		return s.lowestLatencyOfFour(b, now)
	case consistentHash:
		return s.chooseOnRing(b, r)
	case maglev:
		return s.chooseInMaglev(b, r)
	}
	return s.callPolicyFunc(b, r)
}

// load returns the calls in flight to a backend, divided by its share.
func (e *aliasEntry) load() float64 { return float64(e.backend.inFlight.Load()) * e.loadPerCall }

// loadAmongStreams is load for backends that have up to mostStreams open streams. A call that waits
// for its answer outweighs all of these. Otherwise a backend that hangs would get calls until it
// had as many as the others have streams.
func (e *aliasEntry) loadAmongStreams(mostStreams int64) float64 {
	inFlight := e.backend.inFlight.Load()
	waiting := max(inFlight-e.backend.streams.Load(), 0)
	return float64(inFlight+waiting*mostStreams) * e.loadPerCall
}

// lessLoadedOfTwo draws two backends and returns the one with the lower load.
func (s *snapshot) lessLoadedOfTwo(random uint64) *backend {
	i, j := s.aliases.drawTwo(random)
	first, second := s.aliases[i].load(), s.aliases[j].load()
	if x, y := s.aliases[i].backend, s.aliases[j].backend; x.throttling.active() || y.throttling.active() {
		first, second = first+x.extraLoad(), second+y.extraLoad()
	}
	if second < first {
		i = j
	}
	return s.aliases[i].backend
}

// leastLoaded returns the untried backend with the lowest load. Of several equal ones it
// returns the first after a random index.
func (s *snapshot) leastLoaded(random uint64, tried *Tried) *backend {
	start := s.aliases.draw(uint32(random))
	best, lowest := s.aliases[start].backend, math.Inf(1)
	for _, part := range [2]aliasTable{s.aliases[start:], s.aliases[:start]} {
		for i := range part {
			load := part[i].load()
			if load >= lowest {
				continue
			}
			if load += part[i].backend.extraLoad(); load < lowest && !tried.contains(part[i].backend) {
				best, lowest = part[i].backend, load
			}
		}
	}
	return best
}

// lowestLatencyOfFour draws two pairs of backends and returns the one that is expected to
// answer first. With only two, both would too often be slow ones.
func (s *snapshot) lowestLatencyOfFour(b *Balancer, now int64) *backend {
	var drawn [4]int
	drawn[0], drawn[1] = s.aliases.drawTwo(b.random())
	drawn[2], drawn[3] = s.aliases.drawTwo(b.random())
	var expected [4]prediction
	var mostStreams int64
	lowest := math.Inf(1)
	for i, index := range drawn {
		mostStreams = max(mostStreams, s.aliases[index].backend.streams.Load())
		expected[i] = s.aliases[index].backend.latency.predict(now)
		if expected[i].known {
			lowest = min(lowest, expected[i].latency)
		}
	}
	if math.IsInf(lowest, 1) {
		lowest = 1 // all latencies are unknown
	}
	best, lowestCost := drawn[0], math.Inf(1)
	for i, index := range drawn {
		e := &expected[i]
		if !e.known {
			e.latency = max(e.latency, lowest) // an unknown latency counts as the lowest known one
		}
		cost := e.latency * e.failureFactor * (s.aliases[index].loadAmongStreams(mostStreams) + 1)
		// Costs within 5% count as equal. Otherwise a backend that has recovered would always lose,
		// because its averages only approach those of the others.
		if cost < 0.95*lowestCost {
			best, lowestCost = index, cost
		}
	}
	return s.aliases[best].backend
}

// chooseUntried returns a backend that is not in r.Tried, and adds it. Once all backends in
// use have been tried, it returns an untried backup. Once those have been tried as well, it
// returns any backend that has not refused this attempt, an ejected one last, or nil if there is none.
func (s *snapshot) chooseUntried(b *Balancer, r *Request, now int64) *backend {
	refused := r.refusedBackends()
	if r.Tried == nil {
		r.Tried = refused
	}
	if r.failedDials() == maxFailedDials-1 && b.policy != policyFunc {
		if be := s.takeReachable(b, r.Tried); be != nil {
			return be
		}
	}
	if !r.Tried.containsAll(s.backends) {
		return s.takeUntried(b, r, now)
	}
	if be := s.takeUntriedBackup(b.random(), r.Tried); be != nil {
		return be
	}
	if r.Tried == refused {
		return s.takeEjected(r.refused)
	}
	if r.Tried = refused; r.Tried == nil {
		return s.choose(b, r, now)
	}
	return s.chooseUntried(b, r, now)
}

// takeReachable chooses the backend for the last dial of a request, and adds it to tried. It is a random
// untried one whose latest dial has not failed: one in use, or else a backup with the best priority.
// The result is nil if there is none.
func (s *snapshot) takeReachable(b *Balancer, tried *Tried) *backend {
	isCandidate := func(be *backend) bool { return !be.unreachable.Load() && !tried.contains(be) }
	be := drawFromBestPriority(b, s.backends, isCandidate)
	if be == nil {
		be = drawFromBestPriority(b, s.backups, isCandidate)
	}
	if be != nil {
		tried.add(be)
	}
	return be
}

// drawFromBestPriority returns a random one of the candidates with the best priority, or nil.
func drawFromBestPriority(b *Balancer, backends []*backend, isCandidate func(*backend) bool) (drawn *backend) {
	var count uint64
	for _, be := range backends {
		if drawn != nil && be.priority() > drawn.priority() || !isCandidate(be) {
			continue
		}
		if drawn != nil && be.priority() < drawn.priority() {
			count = 0
		}
		count++
		if b.random()%count == 0 {
			drawn = be
		}
	}
	return drawn
}

// takeUntried returns a backend in use that is not in r.Tried, and adds it. It asks the policy a few
// times before it takes any untried one.
func (s *snapshot) takeUntried(b *Balancer, r *Request, now int64) *backend {
	for range 4 {
		if be := s.choose(b, r, now); be == nil || r.Tried.add(be) {
			return be
		}
	}
	start := int(b.random() % uint64(len(s.backends)))
	for i := range s.backends {
		if be := s.backends[(start+i)%len(s.backends)]; r.Tried.add(be) {
			return be
		}
	}
	return s.backends[start] // concurrent attempts have just taken the last untried ones
}

// takeUntriedBackup returns a random one of the untried backups with the best priority, and adds it to
// tried. It returns nil if all have been tried.
func (s *snapshot) takeUntriedBackup(random uint64, tried *Tried) *backend {
	var untried []*backend
	for _, be := range s.backups {
		if len(untried) > 0 && be.priority() != untried[0].priority() {
			break
		}
		if !tried.contains(be) {
			untried = append(untried, be)
		}
	}
	if len(untried) == 0 {
		return nil
	}
	be := untried[random%uint64(len(untried))]
	tried.add(be)
	return be
}

// takeEjected returns an ejected backend that has not refused, or nil if there is none. The backend may
// have recovered, for example during a rolling restart. If only a guard other than a breaker keeps the
// call from a backend that works, the call must not fail on a broken one. Then only RoundTripper goes on,
// and only to backends whose latest dial has failed.
func (s *snapshot) takeEjected(refused *refusals) *backend {
	for _, be := range s.ejected {
		isHarmless := refused.failsOver && be.unreachable.Load()
		if (isHarmless || !refused.byGuard) && refused.backends.add(be) {
			refused.tookEjected = true
			return be
		}
	}
	return nil
}
