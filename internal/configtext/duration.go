package configtext

import (
	"fmt"
	"math"
	"strings"
	"time"
	"unicode"
)

// ParseDuration is like time.ParseDuration. It also accepts capitals, white space before a unit,
// and one number with a unit as a word, such as "5 minutes" or "1 day".
func ParseDuration(text string) (time.Duration, error) {
	clean := strings.ToLower(Trim(text))
	number := strings.TrimRightFunc(clean, unicode.IsLetter)
	unit, factor := clean[len(number):], time.Duration(1)
	switch unit {
	case "millisecond", "milliseconds":
		unit = "ms"
	case "sec", "secs", "second", "seconds":
		unit = "s"
	case "min", "mins", "minute", "minutes":
		unit = "m"
	case "hr", "hrs", "hour", "hours":
		unit = "h"
	case "d", "day", "days":
		if !strings.ContainsFunc(number, unicode.IsLetter) {
			unit, factor = "h", 24
		}
	}
	d, err := time.ParseDuration(Trim(number) + unit)
	if err != nil || d.Abs() > math.MaxInt64/factor {
		return 0, fmt.Errorf("%q is not a duration with a unit, such as 100ms, 5s, 10m, 1h or 1d", text)
	}
	return d * factor, nil
}

// LacksUnit reports whether a duration is a number such as 5 or 100 that was written without a
// unit, and so means nanoseconds. Programs use 1 for "at once" where 0 selects a default.
func LacksUnit(d time.Duration) bool { return d > 1 && d < time.Microsecond }

// UnitBound is the bound for an error about a duration for which LacksUnit is true.
const UnitBound = "at least 1µs (a number without a unit means nanoseconds)"
