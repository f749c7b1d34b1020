package main

import (
	"fmt"
	"strings"
)

// The units that a table treats specially.
const (
	p99           = "p99-µs"
	processorTime = "cpu-µs/op"
	failedCalls   = "failures"
)

// isRate reports whether a unit is a rate.
func isRate(unit string) bool { return strings.HasSuffix(unit, "/s") }

// moreIsBetter reports whether a unit is a rate, or a share of the highest possible rate.
func moreIsBetter(unit string) bool { return isRate(unit) || strings.HasPrefix(unit, "%-of-") }

// oneIsBest reports whether values of a unit should be as close to 1 as possible.
func oneIsBest(unit string) bool { return strings.HasSuffix(unit, "/ideal") }

// presentation returns how a table names a unit, and how it prints its values.
func presentation(unit string) (label string, format func(float64) string) {
	switch unit {
	case "ns/op":
		return "time", duration
	case p99:
		return "p99", func(microseconds float64) string { return duration(microseconds * 1e3) }
	}
	return unit, number
}

// duration formats three significant digits, in the unit that fits.
func duration(nanoseconds float64) string {
	v := nanoseconds
	for _, unit := range []string{"ns", "µs", "ms"} {
		if v < 999.5 {
			return fmt.Sprintf("%.3g %s", v, unit)
		}
		v /= 1000
	}
	return fmt.Sprintf("%.3g s", v)
}

// number formats three significant digits, with a suffix for large numbers.
func number(v float64) string {
	switch {
	case v >= 999.5e6:
		return fmt.Sprintf("%.3gG", v/1e9)
	case v >= 999.5e3:
		return fmt.Sprintf("%.3gM", v/1e6)
	case v >= 1e4:
		return fmt.Sprintf("%.3gk", v/1e3)
	case v >= 999.5:
		return fmt.Sprintf("%.0f", v)
	}
	return fmt.Sprintf("%.3g", v)
}
