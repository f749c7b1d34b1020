package adminapi

import (
	"slices"
	"strings"
	"testing"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func TestTexts(t *testing.T) {
	for got, want := range map[string]string{
		Printable("é\x1b[2J\n\u202e\xff\t"):    `é\x1b[2J; \u202e\xff\t`,
		Name("node 1"):                         "node 1",
		Name(" b"):                             `" b"`,
		Names(strings.Split("abcdefghij", "")): "a, b, c, d, e, f, g, h and 2 more",
		Number(-123456):                        "-123,456",
		Count(1000, "entry"):                   "1,000 entries",
		Bytes(uint64(1 << 63)):                 "8.0 EiB",
		Age(-time.Hour):                        "0 s",
		Age(50 * time.Hour):                    "2 days",
	} {
		require.Equal(t, want, got)
	}
}

// Stored backups end with this line.
func TestGroupLineOfVersion1(t *testing.T) {
	group, found := ParseGroupLine([]byte("data\nparley group v1 \"state\"\n"))
	require.True(t, found)
	require.Equal(t, "state", group)
}

func TestSelect(t *testing.T) {
	parts := []Part{{Name: "raft/state", Kind: KindRaft}, {Name: "raft/lease", Kind: KindRaft}, {Name: "lease", Kind: KindLeases}, {Name: "state", Kind: KindRaft}}
	for name, want := range map[string][]int{"": {0, 1, 3}, "raft": {0, 1}, "lease": {1}, "state": {3}, "raf": nil} {
		got, err := Select(parts, name, KindRaft)
		require.Equal(t, want, got, name)
		require.Equal(t, want == nil, err != nil)
	}
}

func TestOnePartDoesNotHideTheProblemsOfOthers(t *testing.T) {
	var status Status
	for i := range 10 {
		status.Problems = append(status.Problems, Problem{Severity: Error, Part: "raft/shard-" + Number(i), Text: "stopped"})
	}
	status.Problems = append(status.Problems, Problem{Severity: Warning, Part: "jobs", Text: "behind"})
	view := status.View(10)
	require.Equal(t, Cell{Text: "11 problems", Tone: Bad}, view.Headline)
	require.Equal(t, "behind", view.Problems[6].Text)
	require.Contains(t, view.Problems[7].Text, "4 more problems")
}

func TestReadinessRefersToTheProblemsThatExplainIt(t *testing.T) {
	status := Status{Problems: []Problem{{Part: "state"}}, Ready: Answer{Reasons: []string{"state: no leader"}}}
	require.Equal(t, "no. See the problems of state", status.View(10).Ready.Text)
	status.Ready.Reasons = []string{"the server is stopping"}
	require.Equal(t, "no. the server is stopping", status.View(10).Ready.Text)
}

// The view has only printable texts, whatever the names and errors are.
func TestViewIsPrintable(t *testing.T) {
	for _, s := range []string{"", "a\x1b]0;title\a\r\n\u202e\xff", strings.Repeat("é\x00", 300)} {
		status := Status{
			Node: s, Version: s, Problems: []Problem{{Part: s, Text: s, Details: s}, {Part: s, Text: s + "x", Cause: new(int)}}, Ready: Answer{Reasons: []string{s}}, CanStop: Answer{OK: true, Unchecked: []string{s}},
			Raft:       []Raft{{Name: s, Leader: s + "x", Members: []RaftMember{{Name: s, Voter: true, Healthy: true, State: s, Version: s}}}},
			DBs:        []DB{{Name: s, RetryBytes: 1, Tables: []DBTable{{Name: s}}}},
			Quorum:     []Quorum{{Name: s, Cluster: s, Members: []QuorumMember{{Name: s, Zone: s}}}},
			PBFT:       []PBFT{{Name: s, Primary: s}},
			Gossip:     []Gossip{{Name: s, Members: []GossipMember{{Name: s, State: s, Address: s}, {Name: s, State: Failed}}}},
			Leases:     []Leases{{Name: s, Held: []Lease{{Name: s, Node: s}}}},
			Queues:     []Queue{{Name: s, Topics: []Topic{{Name: s}, {Name: s, Groups: []Group{{Name: s, DeadLetters: 1}, {Name: s, Error: s}}}}}},
			Replicated: []Replicated{{Name: s, Peers: []ReplicatedPeer{{Name: s, Error: s}}}},
			Rings:      []Ring{{Name: s, Nodes: []RingNode{{Name: s, Zone: s}}}},
			Caches:     []Cache{{Name: s}},
			Balancers:  []Balancer{{Name: s, Backends: []Backend{{Name: s, Zone: s, State: s}}}},
			Breakers:   []Breaker{{Name: s, State: s, Mode: s}},
			Bulkheads:  []Bulkhead{{Name: s}},
			Transports: []Transport{{Name: s, Peers: []Connection{{Name: s}}}},
			Checks:     []Check{{Name: s, Error: s}},
		}
		view := status.View(10)
		texts := []string{view.Node, view.Ready.Text, view.CanStop.Text, view.Problems[0].Part, view.Problems[0].Text}
		texts = slices.Concat(texts, []string{view.Version}, view.Problems[0].Consequences, view.Problems[0].Details)
		for _, table := range view.Tables {
			texts = append(texts, table.Title, table.Summary)
			for _, row := range table.Rows {
				require.Len(t, row.Cells, len(table.Columns))
				for _, cell := range row.Cells {
					texts = append(texts, cell.Text)
				}
				if row.Action != nil {
					texts = append(texts, row.Action.Question)
				}
			}
		}
		all := strings.Join(texts, " ")
		require.True(t, utf8.ValidString(all) && !strings.ContainsFunc(all, func(r rune) bool { return !unicode.IsPrint(r) }), "%q", all)
	}
}
