package main

import (
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
)

const tieMark = "tie: "

// describeLead divides each run by the run of the other column that was made next to it. It returns the
// median and the range of these ratios. It returns nothing for a median of 0 or a lead above 100: the
// implementations then do different work, and the values themselves say more.
func describeLead(dividends, divisors []float64) string {
	ratios := make([]float64, min(len(dividends), len(divisors)))
	if len(ratios) == 0 || median(dividends) == 0 || median(divisors) == 0 {
		return ""
	}
	for run := range ratios {
		ratios[run] = 1 // also for two zeros
		if dividends[run] != divisors[run] {
			ratios[run] = dividends[run] / divisors[run]
		}
	}
	lead, lowest, highest := median(ratios), slices.Min(ratios), slices.Max(ratios)
	if lead > 100 {
		return ""
	}
	if len(ratios) == 1 {
		return ratio(lead) + "× (one value)"
	}
	text := fmt.Sprintf("%s× (%s–%s)", ratio(lead), ratio(lowest), ratio(highest))
	if lowest <= 1 && 1 <= highest {
		return tieMark + text
	}
	return text
}

// ratio formats two significant digits, or more if the reader could not tell the side of 1.
func ratio(v float64) string {
	switch {
	case math.IsInf(v, 1):
		return "∞"
	case v >= 10:
		return fmt.Sprintf("%.0f", v)
	}
	for digits := 2; ; digits++ {
		if text := strconv.FormatFloat(v, 'g', digits, 64); text != "1" || v == 1 {
			return text
		}
	}
}

// readLead returns the median in a text of describeLead, or 0 if it has none.
func readLead(text string) (lead float64, isTie bool) {
	text, isTie = strings.CutPrefix(text, tieMark)
	text, _, _ = strings.Cut(text, "×")
	lead, _ = strconv.ParseFloat(text, 64)
	return lead, isTie
}
