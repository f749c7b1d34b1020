package adminapi

import (
	"slices"
	"strings"
)

// A Cause is a problem that follows from no other.
type Cause struct {
	Severity     Severity `json:"severity"`
	Part         string   `json:"part"` // all parts that report it
	Text         string   `json:"text"`
	Consequences []string `json:"consequences,omitempty"`
	Details      []string `json:"details,omitempty"` // also those of the consequences
}

// causes returns a list for each cause: the cause itself, and then its consequences.
func causes(problems []Problem) (lists [][]Problem) {
	listOf := map[int]int{} // by the index of a cause
	for i, p := range problems {
		if p.Cause != nil {
			if list, ok := listOf[*p.Cause]; ok {
				lists[list] = append(lists[list], p)
				continue
			}
		}
		listOf[i] = len(lists)
		lists = append(lists, []Problem{p})
	}
	return lists
}

// maxShown limits the causes of a part, and the consequences and the details of a cause.
const maxShown = 6

// firstCauses keeps the first causes of each part, so that a host with a thousand groups does not hide
// the problems of other parts.
func firstCauses(lists [][]Problem) (kept []Cause) {
	var long []string
	counts := map[string]int{}
	for _, list := range lists {
		part, _, _ := strings.Cut(list[0].Part, "/")
		counts[part]++
		if counts[part] <= maxShown {
			kept = append(kept, summarize(list))
		} else if counts[part] == maxShown+1 {
			long = append(long, part)
		}
	}
	for _, part := range long {
		kept = append(kept, Cause{Severity: Warning, Part: Name(part), Text: andMore(counts[part]-maxShown, "more problem")})
	}
	return kept
}

// summarize returns a cause with its consequences. What several parts say appears once, with all their names.
func summarize(list []Problem) Cause {
	type statement struct {
		kind, text string
		parts      []string
	}
	var statements []statement
	var details []string
	for _, p := range list {
		i := slices.IndexFunc(statements, func(s statement) bool { return s.kind == p.Kind && strings.HasPrefix(s.text, p.Text) })
		if i >= 0 {
			statements[i].parts = append(statements[i].parts, p.Part)
			continue
		}
		statements = append(statements, statement{p.Kind, p.Text, []string{p.Part}})
		for line := range strings.Lines(p.Details) {
			details = append(details, printableLine(strings.TrimSpace(line)))
		}
	}
	var consequences []string
	for _, s := range statements[1:] {
		consequences = append(consequences, Names(s.parts)+": "+printableLine(s.text))
	}
	return Cause{
		Severity: list[0].Severity, Part: Names(statements[0].parts), Text: printableLine(list[0].Text),
		Consequences: firstLines(consequences), Details: firstLines(slices.Compact(details)),
	}
}

func printableLine(s string) string { return Printable(Shorten(s, 400)) }

func firstLines(lines []string) []string {
	if len(lines) <= maxShown {
		return lines
	}
	return append(lines[:maxShown], andMore(len(lines)-maxShown, "more line"))
}

func andMore(n int, noun string) string { return "and " + Count(n, noun) + ", which the JSON has" }
