package metrics_test

import (
	"encoding/json"
	"fmt"
	"image"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/breaker"
	"github.com/parley-go/parley/transport/tcp"
)

type dashboard struct {
	Templating struct{ List []variable }
	Panels     []panel // the rows, and the panels of the open rows
}

type panel struct {
	ID                       int
	Title, Description, Type string
	GridPos                  struct{ X, Y, W, H int }
	Targets                  []struct{ Expr string }
	Collapsed                bool
	Panels                   []panel // of a collapsed row
}

type variable struct{ Name, AllValue string }

func readDashboard(t *testing.T) (d dashboard) {
	file, err := os.ReadFile("dashboard.json")
	require.NoError(t, err)
	require.NoError(t, json.Unmarshal(file, &d))
	return d
}

// allPanels includes the panels of the collapsed rows.
func (d dashboard) allPanels() (all []panel) {
	for _, p := range d.Panels {
		all = append(all, p)
		all = append(all, p.Panels...)
	}
	return all
}

// query returns the results of all queries of the panel for the job of a monitor.
func (p panel) query() string {
	variables := strings.NewReplacer("$job", "shop", "$namespace", ".*", "$name", ".*", "$__rate_interval", "2m")
	var queries []string
	for _, target := range p.Targets {
		queries = append(queries, variables.Replace(target.Expr))
	}
	return "(" + strings.Join(queries, " or ") + ")"
}

func findPanel(t *testing.T, title string) panel {
	panels := readDashboard(t).allPanels()
	i := slices.IndexFunc(panels, func(p panel) bool { return p.Title == title && p.Type != "row" })
	require.NotEqual(t, -1, i, title)
	return panels[i]
}

// The dashboard uses only metrics that exist.
func TestDashboard(t *testing.T) {
	metrics, err := os.ReadFile("testdata/metrics.txt")
	require.NoError(t, err)
	exists := map[string]bool{
		"parley_raft_propose_duration_seconds": true, "parley_raft_save_duration_seconds": true, "parley_raft_snapshot_duration_seconds": true,
	}
	for _, match := range regexp.MustCompile(`(?m)^# TYPE (\S+)`).FindAllSubmatch(metrics, -1) {
		exists[string(match[1])] = true
	}
	for _, panel := range readDashboard(t).allPanels() {
		require.Equal(t, panel.Type == "row", len(panel.Targets) == 0, panel.Title)
		for _, target := range panel.Targets {
			used := regexp.MustCompile(`parley_\w+?(_bucket|_sum|_count)?\b`).FindAllStringSubmatch(target.Expr, -1)
			require.NotEmpty(t, used, target.Expr)
			for _, match := range used {
				name := match[0][:len(match[0])-len(match[1])]
				require.True(t, exists[name], "panel %q uses %s", panel.Title, name)
			}
		}
	}
}

func TestDashboardCanShowOneCluster(t *testing.T) {
	d := readDashboard(t)
	selectors := regexp.MustCompile(`\{.*?\}|parley_\w+(\{.*?\})?`)
	for _, label := range []string{"job", "namespace", "name"} {
		require.Contains(t, d.Templating.List, variable{label, ".*"}, "All must also match a series without the label")
		for _, panel := range d.allPanels() {
			for _, target := range panel.Targets {
				for _, selector := range selectors.FindAllString(target.Expr, -1) {
					require.Contains(t, selector, fmt.Sprintf(`%s=~"$%[1]s"`, label), panel.Title)
				}
			}
		}
	}
}

// A server owns its storage, so it cannot use Collector.Storage.
func TestLatencyPanelsShowTheSlowDisksOfAServer(t *testing.T) {
	m := record(t, inShop(func(s *shop) {
		s.slowDisks(time.Second, voters...)
		s.write(5 * time.Second)
		time.Sleep(time.Minute)
		require.NoError(s.T(), s.nodes["a"].Node.Snapshot(s.T().Context()))
		time.Sleep(time.Minute)
	}))
	var checks []check
	for _, panel := range readDashboard(t).allPanels() {
		if !strings.HasPrefix(panel.Title, "Time to ") {
			continue
		}
		query := fmt.Sprintf("group(max(%s) > 0.2 < 5)", panel.query())
		checks = append(checks, check{query: query, want: []string{"{}"}})
	}
	require.Len(t, checks, 3)
	m.verify(t, checks...)
}

func TestDashboardHasTheLayoutThatGrafanaNeeds(t *testing.T) {
	d := readDashboard(t)
	titles := map[int]string{}
	for _, p := range d.allPanels() {
		require.NotContains(t, titles, p.ID, "%q needs an ID of its own", p.Title)
		titles[p.ID] = p.Title
	}
	requireNoOverlap(t, d.Panels)
	var row panel
	for _, p := range d.Panels {
		if p.Type != "row" {
			require.False(t, row.Collapsed, "%q must be inside its collapsed row", p.Title)
			continue
		}
		row = p
		require.Equal(t, row.Collapsed, len(row.Panels) > 0, "only a collapsed row contains its panels: %q", row.Title)
		requireNoOverlap(t, append([]panel{row}, row.Panels...))
	}
}

// requireNoOverlap also checks that the panels are listed from top to bottom, and fit into the 24 columns.
func requireNoOverlap(t *testing.T, panels []panel) {
	area := func(p panel) image.Rectangle {
		g := p.GridPos
		return image.Rect(g.X, g.Y, g.X+g.W, g.Y+g.H)
	}
	for i, p := range panels {
		require.LessOrEqual(t, area(p).Max.X, 24, p.Title)
		for _, earlier := range panels[:i] {
			require.LessOrEqual(t, earlier.GridPos.Y, p.GridPos.Y, "%q is above %q", p.Title, earlier.Title)
			require.False(t, area(p).Overlaps(area(earlier)), "%q overlaps %q", p.Title, earlier.Title)
		}
	}
}

// onlyCertificate is a transport with a certificate, but without peers or problems.
type onlyCertificate struct{ withTLS }

func (onlyCertificate) Stats() tcp.Stats { return tcp.Stats{} }

// The shop has the parts of examples/service.
func TestOpenPanelsHaveValuesForAHealthyService(t *testing.T) {
	m := record(t, inShop(func(s *shop) {
		require.NoError(s.T(), s.watch("tls").Add("stock", onlyCertificate{})) // the simulated network has no certificates
		s.write(time.Minute)                                                   // as the periodic job does
		time.Sleep(3 * time.Minute)
	}))
	var checks []check
	for _, p := range readDashboard(t).Panels {
		switch {
		case p.Type == "row":
		case p.Title == "Problems":
			checks = append(checks, check{query: p.query()})
		default:
			query := fmt.Sprintf("group(%s < Inf)", p.query()) // drops NaN, which Grafana does not draw
			checks = append(checks, check{query: query, want: []string{"{}"}})
		}
	}
	m.verify(t, checks...)
}

func TestDashboardFollowsTheCrashOfALeader(t *testing.T) {
	m := record(t, inShop(func(s *shop) {
		s.lead("a", "a")
		time.Sleep(time.Minute)
		s.kill("a")
		time.Sleep(30 * time.Second)
		s.lead("b", "c")
		time.Sleep(time.Minute)
	}))
	m.verify(t,
		check{query: findPanel(t, "Nodes that report").query() + " == bool 2", want: []string{"{}"}},
		check{query: findPanel(t, "Leader").query(), want: []string{
			`{group="state",instance="b",name="stock"}`,
			`{group="lease",instance="c",name="stock"}`,
		}},
	)
}

func TestDashboardCountsNodesWithoutRaft(t *testing.T) {
	m := record(t, func(m *monitor) {
		require.NoError(m.T(), m.watch("a").Add("profiles", stats[breaker.Stats]{}))
		time.Sleep(time.Minute)
	})
	nodes := findPanel(t, "Nodes that report").query()
	inOtherJob := strings.ReplaceAll(nodes, "shop", "other")
	m.verify(t,
		check{query: nodes + " == bool 1", want: []string{"{}"}},
		check{query: inOtherJob + " == bool 0", want: []string{"{}"}},
	)
}
