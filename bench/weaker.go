package main

import (
	"fmt"
	"strings"
)

// A weakerPeer names a row in which a column in italics is far ahead. Such a row has no lead over that
// column, so the overview repeats its values.
type weakerPeer struct {
	headline         // its peer is the name of the column
	likeTable string // has the same row with a peer of the same guarantee; empty if there is none
}

var weakerPeers = []weakerPeer{
	{headline{"pubsub: consume from a Log over TCP, one handler", "JetStream-fetch-ahead", "pubsub", "Consume", "messages=1000, handlers=1, via=TCP | messages/s"}, ""},
	{headline{"pubsub: consume in the process of a Log, one handler, slow disk", "JetStream-fetch-ahead", "slow-disk", "Consume", "messages=1000, handlers=1, via=memory | messages/s"}, ""},
	{headline{"pubsub/kafka: empty handlers, beside franz-go", "per-partition", "kafka", "EmptyHandlers", "handler=empty | cpu-µs/record"}, "EmptyHandlers"},
	{headline{"cache: many misses, with a load that costs nothing", "otter", "cache", "TimeWithMisses", "keys=loop, load=0s | time"}, "TimeWithMisses"},
	{headline{"transport/tcp: idle traffic after a large call", "grpc", "network", "Idle", "rtt=2ms | idle-bytes-per-second"}, "IdleWithLongKeepAlive"},
	{headline{"ratelimit: memory of a sliding window", "httprate", "ratelimit", "WindowMiddleware", "keys=100000, goroutines=1 | B/key"}, ""},
}

const weakerHead = `## Peers with a weaker guarantee

These are the largest gaps to peers that promise less. If you do not need what such a peer leaves out, its value is the one to compare with. The last column has the lead with the same guarantee on both sides, where that was measured.

| | unit | Parley | the peer | its value | lead with the same guarantee |
|---|---|---:|---|---:|---:|
`

func weakerTable(sections map[string]string) string {
	var rows strings.Builder
	for _, w := range weakerPeers {
		rows.WriteString(w.line(sections))
	}
	return weakerHead + rows.String()
}

// line returns the row for the overview, or nothing if the sections do not have it.
func (w weakerPeer) line(sections map[string]string) string {
	titles, cells := w.cells(sections)
	like := w.headline
	like.table = w.likeTable
	_, unit, _ := strings.Cut(w.row, " | ")
	for i, title := range titles {
		if strings.HasPrefix(title, "*"+w.peer+", without ") && i < len(cells) {
			link := fmt.Sprintf("[%s](%s#%s)", w.label, sectionFile(w.section), strings.ToLower(w.table))
			return fmt.Sprintf("| %s | %s | %s | %s | %s | %s |\n", link, unit, bareValue(cells[0]), title, bareValue(cells[i]), like.lead(sections))
		}
	}
	return ""
}

// bareValue returns the value of a cell, without bold type and processor time.
func bareValue(cell string) string {
	value, _, _ := strings.Cut(cell, " (")
	return strings.Trim(value, "*")
}
