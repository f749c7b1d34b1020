package metrics_test

import (
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"
)

const (
	scrapeInterval = 15 * time.Second
	outageTime     = 30 * time.Minute // after it, all nodes are ready
	historyTime    = 62 * time.Minute // by then, all alerts have ended
)

// A nodeState is what a node of a Raft group does at the time of a scrape.
type nodeState int

const (
	ready nodeState = iota
	down
	catchingUp
	leaderless
	notMember
	readyUnprobed // without parley_raft_ready, as in a host with many groups
)

// A history is half an hour of a service with the nodes 0, 1 and 2.
type history struct {
	name   string
	state  func(node int, at time.Duration) nodeState
	alerts []string // that fire at some time
}

// rollingRestarts restarts one node after the other, and begins again every ten minutes.
func rollingRestarts(downFor, unreadyFor time.Duration) func(int, time.Duration) nodeState {
	return func(node int, at time.Duration) nodeState {
		switch since := at%(10*time.Minute) - scrapeInterval - time.Duration(node)*(downFor+unreadyFor); {
		case since < 0 || since >= downFor+unreadyFor:
			return ready
		case since < downFor:
			return down
		case since < downFor+scrapeInterval:
			return leaderless
		}
		return catchingUp
	}
}

// repeated puts the first nodes into a state for a part of each period.
func repeated(nodes int, state nodeState, length, period time.Duration) func(int, time.Duration) nodeState {
	return func(node int, at time.Duration) nodeState {
		if node < nodes && at%period < length {
			return state
		}
		return ready
	}
}

// histories lists the histories of TestRulesOverAWindow.
var histories = []history{
	{"three quick rolling restarts", rollingRestarts(15*time.Second, 15*time.Second), nil},
	{"three slow rolling restarts", rollingRestarts(2*time.Minute, time.Minute), nil},
	{"a slow first start", repeated(3, catchingUp, 90*time.Second, time.Hour), nil},
	{"an election every five minutes", repeated(3, leaderless, scrapeInterval, 5*time.Minute), nil},
	{"only nodes without the metric are ready", func(node int, at time.Duration) nodeState {
		if node == 0 && at < 10*time.Minute {
			return catchingUp
		}
		return readyUnprobed
	}, nil},
	{"a node restarts every 75 s", repeated(1, down, 45*time.Second, 75*time.Second), []string{"ParleyNodeRestarts", "ParleyWarningRecurs"}},
	{"a node restarts every five minutes", repeated(1, down, scrapeInterval, 5*time.Minute), []string{"ParleyNodeRestarts"}},
	{"a node keeps falling behind", repeated(1, catchingUp, 2*time.Minute, 4*time.Minute), []string{"ParleyWarningRecurs"}},
	{"the leader comes and goes", repeated(3, leaderless, 30*time.Second, 3*time.Minute), []string{"ParleyErrorRecurs"}},
	{"no node is ready for three minutes", repeated(3, catchingUp, 3*time.Minute, time.Hour), []string{"ParleyNoReadyNode"}},
	{"no node has data", repeated(3, notMember, 3*time.Minute, time.Hour), []string{"ParleyNoReadyNode"}},
	{"no node is ready most of the time", repeated(3, catchingUp, 45*time.Second, 75*time.Second), []string{"ParleyNoReadyNode", "ParleyWarningRecurs"}},
}

func (h history) stateAt(node int, at time.Duration) nodeState {
	if at >= outageTime {
		return ready
	}
	return h.state(node, at)
}

// scrape returns the series of a node with their values.
func (h history) scrape(node int, at, started time.Duration) map[string]int {
	state := h.stateAt(node, at)
	if state == down {
		return nil
	}
	target := fmt.Sprintf(`job="stock", instance="%d", pod="stock-%[1]d"`, node)
	labels := target + `, name="stock", group="state"`
	values := map[string]int{
		"process_start_time_seconds{" + target + "}":                                int(started.Seconds()),
		fmt.Sprintf(`process_start_time_seconds{job="other", instance="%d"}`, node): int(at.Seconds()),
	}
	set := func(name string, value bool) { values[name+"{"+labels+"}"] = map[bool]int{true: 1}[value] }
	problem := func(more string) { values["parley_problem{"+labels+", "+more+"}"] = 1 }
	set("parley_raft_has_leader", state != leaderless && state != notMember)
	if state != readyUnprobed {
		set("parley_raft_ready", state == ready)
	}
	switch state {
	case catchingUp:
		problem(`kind="not_ready", severity="warning"`)
	case leaderless:
		problem(`kind="no_leader", severity="error"`)
	case notMember:
		problem(`kind="not_member", severity="warning"`)
	}
	for member := range 3 {
		if h.stateAt(member, at) == down {
			problem(fmt.Sprintf(`kind="member_silent", severity="warning", member="%d"`, member))
		}
	}
	return values
}

// series returns the values of all series in the notation of promtool.
func (h history) series() map[string][]string {
	all := map[string][]string{}
	for node := range 3 {
		var started time.Duration
		for at := time.Duration(0); at <= historyTime; at += scrapeInterval {
			if h.stateAt(node, at) == down {
				started = at
			}
			for name, value := range h.scrape(node, at, started) {
				all[name] = append(padded(all[name], at), strconv.Itoa(value))
			}
		}
	}
	return all
}

// padded marks a series as absent from its last value until a time.
func padded(values []string, until time.Duration) []string {
	for len(values) < int(until/scrapeInterval) {
		values = append(values, "stale")
	}
	return values
}

const historyTest = `
    promql_expr_test:
      - {expr: 'group by (alertname) (count_over_time(ALERTS{alertstate="firing"}[2h]))', eval_time: %[1]v, exp_samples: [%[2]s]}
      - {expr: 'ALERTS', eval_time: %[1]v, exp_samples: []}`

func TestRulesOverAWindow(t *testing.T) {
	var tests strings.Builder
	for _, h := range histories {
		fmt.Fprintf(&tests, "\n  - name: %s\n    interval: %v\n    input_series:", h.name, scrapeInterval)
		for name, values := range h.series() {
			fmt.Fprintf(&tests, "\n      - {series: '%s', values: %s}", name, strings.Join(padded(values, historyTime), " "))
		}
		var samples []string
		for _, alert := range h.alerts {
			samples = append(samples, fmt.Sprintf(`{labels: '{alertname="%s"}', value: 1}`, alert))
		}
		fmt.Fprintf(&tests, historyTest, historyTime, strings.Join(samples, ", "))
	}
	runPromtool(t, tests.String())
}

func TestNoReadyNodeJudgesEachGroup(t *testing.T) {
	const (
		always = "1x40"
		late   = "0x20 1x20"
		fires  = `{labels: '{alertname="ParleyNoReadyNode"}', value: 1}`
	)
	var tests strings.Builder
	for _, test := range []struct {
		name   string
		groups map[string][]string // the values of the metric on each node
		alerts string
	}{
		{"each node catches up in another group", map[string][]string{"a": {late, always}, "b": {always, late}}, ""},
		{"two groups have short outages", map[string][]string{"a": {"0x5 1x34"}, "b": {"1x7 0x5 1x26"}}, ""},
		{"one group of a server has no ready node", map[string][]string{"state": {late, late}, "leases": {always, always}}, fires},
	} {
		for _, metric := range []string{"parley_raft_ready", "parley_raft_has_leader"} {
			fmt.Fprintf(&tests, "\n  - name: %s, by %s\n    interval: %v\n    input_series:", test.name, metric, scrapeInterval)
			for group, nodes := range test.groups {
				for node, values := range nodes {
					labels := fmt.Sprintf(`job="stock", instance="%d", name="stock", group=%q`, node, group)
					fmt.Fprintf(&tests, "\n      - {series: '%s{%s}', values: %s}", metric, labels, values)
				}
			}
			fmt.Fprintf(&tests, historyTest, 10*time.Minute, test.alerts)
		}
	}
	runPromtool(t, tests.String())
}
