package adminapi

import (
	"fmt"
	"strconv"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"
)

// Printable returns s as one line that cannot control a terminal or reorder the text around it. Line
// breaks become "; ", and other characters that do not print become escapes such as \x1b.
func Printable(s string) string {
	var b strings.Builder
	for len(s) > 0 {
		r, size := utf8.DecodeRuneInString(s)
		switch {
		case r == '\n':
			b.WriteString("; ")
		case r == utf8.RuneError && size == 1 || !unicode.IsPrint(r):
			quoted := strconv.Quote(s[:size])
			b.WriteString(quoted[1 : len(quoted)-1])
		default:
			b.WriteString(s[:size])
		}
		s = s[size:]
	}
	return b.String()
}

// Shorten returns the first characters of s.
func Shorten(s string, characters int) string {
	for i := range s {
		if characters--; characters < 0 {
			return s[:i] + "…"
		}
	}
	return s
}

// Name returns a name as it is, or quoted if a reader could not tell what it consists of.
func Name(s string) string {
	if s != strings.TrimSpace(s) || s != Printable(s) {
		return strconv.Quote(s)
	}
	return s
}

// Names lists the first names, and counts the others.
func Names(names []string) string {
	const shown = 8
	var list []string
	for _, name := range names[:min(len(names), shown)] {
		list = append(list, Name(name))
	}
	if len(names) > shown {
		return fmt.Sprintf("%s and %d more", strings.Join(list, ", "), len(names)-shown)
	}
	return strings.Join(list, ", ")
}

// Number returns n with commas between the thousands.
func Number[N int | int64 | uint64](n N) string {
	s := fmt.Sprint(n)
	for i := len(s) - 3; i > 0 && s[i-1] != '-'; i -= 3 {
		s = s[:i] + "," + s[i:]
	}
	return s
}

// Count returns "1 voter" or "2 voters".
func Count[N int | int64 | uint64](n N, noun string) string {
	if n == 1 {
		return "1 " + noun
	}
	if stem, ok := strings.CutSuffix(noun, "ry"); ok {
		return Number(n) + " " + stem + "ries"
	}
	return Number(n) + " " + noun + "s"
}

// Bytes returns a size such as "1.5 MiB".
func Bytes[N int | int64 | uint64](n N) string {
	if n < 1024 {
		return fmt.Sprint(n, " B")
	}
	size, units := float64(n)/1024, "KMGTPE"
	for size >= 1024 {
		size, units = size/1024, units[1:]
	}
	return fmt.Sprintf("%.1f %ciB", size, units[0])
}

// Date returns a time such as "2026-01-02 03:04 UTC".
func Date(t time.Time) string { return t.UTC().Format("2006-01-02 15:04 UTC") }

// Age returns a time such as "3 min". A negative one, from a clock that is ahead, is "0 s".
func Age(d time.Duration) string {
	switch {
	case d < 2*time.Minute:
		return fmt.Sprintf("%d s", max(d, 0)/time.Second)
	case d < 2*time.Hour:
		return fmt.Sprintf("%d min", d/time.Minute)
	case d < 48*time.Hour:
		return fmt.Sprintf("%d h", d/time.Hour)
	}
	return fmt.Sprintf("%d days", d/(24*time.Hour))
}
