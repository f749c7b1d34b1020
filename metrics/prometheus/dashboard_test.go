package metrics_test

import (
	"encoding/json"
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

type dashboard struct {
	Templating struct{ List []variable }
	Panels     []struct {
		Title, Description, Type string
		Targets                  []struct{ Expr string }
	}
}

type variable struct{ Name, AllValue string }

func readDashboard(t *testing.T) (d dashboard) {
	file, err := os.ReadFile("dashboard.json")
	require.NoError(t, err)
	require.NoError(t, json.Unmarshal(file, &d))
	return d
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
	for _, panel := range readDashboard(t).Panels {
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
	selectors := regexp.MustCompile(`parley_\w+(\{.*?\})?`)
	for _, label := range []string{"job", "namespace", "name"} {
		require.Contains(t, d.Templating.List, variable{label, ".*"}, "All must also match a series without the label")
		for _, panel := range d.Panels {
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
	variables := strings.NewReplacer("$job", "shop", "$namespace", ".*", "$name", ".*", "$__rate_interval", "2m")
	var checks []check
	for _, panel := range readDashboard(t).Panels {
		if !strings.HasPrefix(panel.Title, "Time to ") {
			continue
		}
		var queries []string
		for _, target := range panel.Targets {
			queries = append(queries, variables.Replace(target.Expr))
		}
		query := fmt.Sprintf("group(max(%s) > 0.2 < 5)", strings.Join(queries, " or "))
		checks = append(checks, check{query: query, want: []string{"{}"}})
	}
	require.Len(t, checks, 3)
	m.verify(t, checks...)
}
