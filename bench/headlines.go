package main

import (
	"fmt"
	"html"
	"math"
	"slices"
	"strings"
)

// A headline names a row of a table that the overview repeats.
type headline struct {
	label, peer         string
	section, table, row string
}

var headlines = []headline{
	{"transport/tcp: calls of 1 KiB, 64 callers", "gRPC, net/rpc, dRPC, Connect", "transport", "Call", "size=1024, callers=64 | calls/s"},
	{"kv on Raft: writes, 64 clients", "etcd", "kv", "Put", "clients=64 | op/s"},
	{"kv on Pebble: writes to 1M keys, 64 clients", "etcd", "quorum", "Put", "keys=1000000, clients=64 | op/s"},
	{"kv on Pebble: reads of 1M keys, 64 clients", "etcd", "quorum", "Get", "keys=1000000, clients=64 | op/s"},
	{"raft: commands of 16 bytes on disk, with snapshots, 64 callers", "etcd/raft with encoded messages, hashicorp/raft, dragonboat", "raft", "ProposeOnDisk", "size=16, callers=64 | op/s"},
	{"raft/table: puts of JSON values, 64 callers", "embedded etcd", "table", "Put", "values=JSON, callers=64 | op/s"},
	{"raft/table: a row by a unique index, 64 callers", "PostgreSQL with two standbys", "indexes", "Small", "call=by-email, callers=64 | op/s"},
	{"raft/table: updates, 64 callers", "PostgreSQL with two standbys", "indexes", "Small", "call=update, callers=64 | op/s"},
	{"Server.Propose: 70 ms apart, 1,024 callers on a follower", "etcd", "network", "ServerPropose", "rtt=70ms, callers=1024, on=follower | commands/s"},
	{"gossip: detect a crash, 64 simulated nodes", "memberlist", "gossip", "OneCrashes", "nodes=64, limit=120s | s"},
	{"ring: find the owner among 100 nodes", "five libraries", "ring", "Owner", "nodes=100 | time"},
	{"pubsub: consume in process, one handler, sync delayed", "NATS JetStream, with each result confirmed", "pubsub", "ConsumeWithSyncDelay", "messages=50000, handlers=1, via=memory | messages/s"},
	{"breaker without a window: a success, one goroutine", "gobreaker, failsafe-go", "breaker", "ClosedSuccess", "condition=consecutive, goroutines=1 | time"},
	{"ratelimit: Allow, one goroutine", "five libraries", "ratelimit", "Allowed", "goroutines=1 | time"},
	{"ratelimit: successes at 1.1 times the limit, defaults", "x/time/rate, failsafe-go", "overload", "RateLimit", "load=1.1, settings=default | %-of-capacity"},
	{"ratelimit: p99 latency at 1.1 times the limit, all tuned", "x/time/rate, failsafe-go", "overload", "RateLimit", "load=1.1, settings=tuned | p99"},
	{"retry: a call that succeeds", "four libraries, with a context for each call", "retry", "Succeeds", "goroutines=1 | time"},
	{"lb: the default policy, with the outcome of the call", "kratos", "lb", "Default", "backends=10 | time"},

	// The largest losses in time, traffic and memory.
	{"gossip: idle traffic, 64 simulated nodes", "memberlist", "gossip", "Quiet", "nodes=64 | bytes-per-second"},
	{"gossip: idle goroutines, 64 simulated nodes", "memberlist", "gossip", "Quiet", "nodes=64 | goroutines"},
	{"gossip: idle traffic on real TCP, 250 ms apart", "memberlist", "network", "Membership", "rtt=250ms | bytes-per-second"},
	{"transport/tcp: the first large call, 70 ms apart", "gRPC", "network", "Calls", "rtt=70ms | first-large-call"},
	{"pubsub/kafka: processor time with empty handlers", "franz-go with a commit for each round", "kafka", "EmptyHandlers", "handler=empty | cpu-µs/record"},
	{"server: peak memory, commands of 1 KiB", "hashicorp/raft, etcd", "memory", "Peak", "command=1KiB | running-MiB"},
	{"server: peak memory, commands of 16 KiB", "hashicorp/raft, etcd", "memory", "Peak", "command=16KiB | running-MiB"},
}

// A headlineLead is one lead of a row. Its setting is as column.setting returns it.
type headlineLead struct{ setting, text string }

// leads returns the leads of the row, beginning with that of the default. It returns none if the sections do not
// have the row.
func (h headline) leads(sections map[string]string) (leads []headlineLead) {
	titles, cells := h.cells(sections)
	for i, title := range titles {
		setting, isLead := strings.CutPrefix(title, "lead")
		if isLead && i < len(cells) && cells[i] != "" {
			leads = append(leads, headlineLead{setting, cells[i]})
		}
	}
	return leads
}

// cells returns the titles of the columns behind the unit, and the cells of the row in them.
func (h headline) cells(sections map[string]string) (titles, cells []string) {
	_, table, _ := strings.Cut(sections[h.section], "## "+h.table+"\n")
	table, _, _ = strings.Cut(table, "##")
	return cellsAfter(table, " | unit"), cellsAfter(table, " "+h.row)
}

// cellsAfter returns the other cells of the line of a table that has this beginning.
func cellsAfter(table, beginning string) (cells []string) {
	_, line, _ := strings.Cut(table, "\n|"+beginning+" |")
	line, _, _ = strings.Cut(line, "\n")
	for cell := range strings.SplitSeq(line, "|") {
		cells = append(cells, strings.TrimSpace(cell))
	}
	return cells
}

// lead returns all leads of the row as one text.
func (h headline) lead(sections map[string]string) string {
	var texts []string
	for _, l := range h.leads(sections) {
		texts = append(texts, l.text+l.setting)
	}
	return strings.Join(texts, ", and ")
}

func measuredHeadlines(sections map[string]string) []headline {
	return slices.DeleteFunc(slices.Clone(headlines), func(h headline) bool { return h.lead(sections) == "" })
}

func headlineTable(sections map[string]string) string {
	var b strings.Builder
	b.WriteString("| | against the best of | lead |\n|---|---|---:|\n")
	for _, h := range measuredHeadlines(sections) {
		fmt.Fprintf(&b, "| [%s](%s) | %s | %s |\n", h.label, sectionFile(h.section), h.peer, h.lead(sections))
	}
	return b.String()
}

const chartFile = "headlines.svg"

// A bar shows one lead of a headline.
type bar struct{ label, lead string }

func headlineBars(sections map[string]string) (bars []bar) {
	for _, h := range headlines {
		for _, l := range h.leads(sections) {
			label := h.label
			if l.setting != "" {
				label = "the same" + l.setting
			}
			bars = append(bars, bar{label, l.text})
		}
	}
	return bars
}

// headlineChart returns an SVG image with the bars of the headlines. The bars begin at 1 on a
// logarithmic axis, so that half and twice the speed have the same length.
func headlineChart(sections map[string]string) string {
	const width, rowHeight, labelEnd, xOfOne, perDoubling = 880, 22, 380, 630, 40
	const lowest, highest = 1.0 / 64, 16
	x := func(lead float64) float64 { return xOfOne + perDoubling*math.Log2(min(max(lead, lowest), highest)) }
	rows := headlineBars(sections)
	bottom := rowHeight*len(rows) + 8
	var b strings.Builder
	fmt.Fprintf(&b, `<svg xmlns="http://www.w3.org/2000/svg" width="%d" height="%d" font-family="sans-serif" font-size="13">`+"\n", width, bottom+rowHeight)
	b.WriteString(`<rect width="100%" height="100%" fill="white"/>` + "\n")
	for tick := lowest; tick <= highest; tick *= 4 {
		fmt.Fprintf(&b, `<path d="M%.0f 4V%d" stroke="#ddd"/><text x="%.0f" y="%d" text-anchor="middle" fill="#555">%.2g×</text>`+"\n", x(tick), bottom, x(tick), bottom+15, tick)
	}
	for i, row := range rows {
		lead, isTie := readLead(row.lead)
		y, color := rowHeight*i+15, "#2a6fb0"
		switch {
		case isTie:
			color = "#999"
		case lead < 1:
			color = "#d9822b"
		}
		fmt.Fprintf(&b, `<text x="%d" y="%d" text-anchor="end">%s</text>`, labelEnd, y+5, html.EscapeString(row.label))
		fmt.Fprintf(&b, `<path d="M%d %dH%.0f" stroke="%s" stroke-width="14"/>`, xOfOne, y, x(lead), color)
		fmt.Fprintf(&b, `<text x="%.0f" y="%d">%s</text>`+"\n", max(x(lead), xOfOne)+6, y+5, row.lead)
	}
	b.WriteString("</svg>\n")
	return b.String()
}
