package metrics_test

import (
	"fmt"
	"strings"
)

// A story happens to real parts in virtual time. It is routine if it has no alerts, and otherwise an incident.
type story struct {
	name string
	// alerts lists all alerts that fire at some time. The label "group" or "backend" follows after a space.
	alerts []string
	run    func(m *monitor)
}

func (s story) check() check {
	const fired = `count_over_time(ALERTS{alertstate="firing"}[1d])`
	c := check{query: `group by (alertname, group) (label_replace(` + fired + `, "group", "$1", "backend", "(.+)"))`}
	for _, alert := range s.alerts {
		name, group, hasGroup := strings.Cut(alert, " ")
		labels := fmt.Sprintf("alertname=%q", name)
		if hasGroup {
			labels += fmt.Sprintf(", group=%q", group)
		}
		c.want = append(c.want, "{"+labels+"}")
	}
	return c
}
