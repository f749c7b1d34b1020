package main

import (
	"fmt"
	"runtime"
	"runtime/metrics"
	"strings"
	"time"
)

// A section is a part of the reply to INFO.
type section struct {
	name   string
	fields []field
}

type field struct {
	name  string
	value any
}

// info returns the reply to INFO: one section, or all of them if name is empty.
func (n *node) info(name string) string {
	var b strings.Builder
	for _, s := range n.sections() {
		if name != "" && name != "all" && name != "default" && name != "everything" && name != strings.ToLower(s.name) {
			continue
		}
		if b.Len() > 0 {
			b.WriteString("\r\n")
		}
		fmt.Fprintf(&b, "# %s\r\n", s.name)
		for _, f := range s.fields {
			fmt.Fprintf(&b, "%s:%v\r\n", f.name, f.value)
		}
	}
	return b.String()
}

func (n *node) sections() []section {
	sections := []section{{"Server", []field{
		{"server", "parley-kv"},
		{"version", version},
		{"address", n.server.listener.Addr()},
		{"uptime_in_seconds", int(time.Since(n.started).Seconds())},
	}}}
	sections = append(sections, n.store.info()...)
	sections = append(sections, section{"Gossip", []field{
		{"nodes_alive", strings.Join(aliveNodes(n.gossip), ",")},
		{"nodes_failed", strings.Join(n.gossip.Status().Failed, ",")},
	}})
	if n.config.network != nil {
		sections = append(sections, section{"Network", n.config.network()})
	}
	return append(sections,
		section{"Clients", []field{
			{"connected_clients", n.server.clients.count()},
			{"maxclients", n.server.config.maxClients},
			{"rejected_connections", n.server.rejected.Load()},
			{"total_connections_received", n.server.accepted.Load()},
			{"total_commands_processed", n.server.executed.Load()},
		}},
		section{"Process", []field{
			{"goroutines", runtime.NumGoroutine()},
			{"heap_bytes", readMetric("/memory/classes/heap/objects:bytes")},
			{"memory_bytes", readMetric("/memory/classes/total:bytes")},
		}},
	)
}

// errorText returns an error as one line, which is empty for nil.
func errorText(err error) string {
	if err == nil {
		return ""
	}
	return oneLine(err.Error())
}

func oneLine(text string) string { return strings.Join(strings.Fields(text), " ") }

func readMetric(name string) uint64 {
	sample := []metrics.Sample{{Name: name}}
	metrics.Read(sample)
	return sample[0].Value.Uint64()
}
