package metrics

import (
	"github.com/parley-go/parley/cache"
	"github.com/parley-go/parley/internal/ops/diagnose"
)

func writeCache(m sink, s cache.Stats) {
	m.problems(diagnose.Cache(s))
	m.counter("cache_hits_total", "Reads that were answered from this node's memory, also for other nodes.", s.Hits)
	m.counter("cache_fetches_total", "Reads that this node has sent to another one.", s.Fetches)
	m.counter("cache_loads_total", "Calls of Load.", s.Loads)
	m.counter("cache_load_failures_total", "Loads that ended with an error other than ErrNotFound.", s.LoadFailures)
	m.counter("cache_rejected_loads_total", "Loads that did not start because of MaxLoads.", s.Rejected)
	m.counter("cache_stale_total", "Times that an expired value was used in place of a load.", s.Stale)
	m.counter("cache_evictions_total", "Entries that were removed to make room.", s.Evictions)
	m.gauge("cache_entries", "Entries in memory.", float64(s.Entries))
	m.gauge("cache_bytes", "Memory of the entries, as MaxBytes counts it.", float64(s.Bytes))
	m.gauge("cache_running_loads", "Calls of Load that have not returned.", float64(s.Loading))
	m.gauge("cache_unreachable_members", "Members that this node does not ask at present.", float64(len(s.Unreachable)))
}
