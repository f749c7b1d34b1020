package adminapi

import "strings"

// A View is a Status for people. All its texts are printable.
type View struct {
	Node     string    `json:"node"`
	Writable bool      `json:"writable"`
	Headline Cell      `json:"headline"`
	Ready    Cell      `json:"ready"`
	CanStop  Cell      `json:"canStop"`
	Problems []Problem `json:"problems"`
	Tables   []Table   `json:"tables"`
}

// View returns the status with at most maxRows rows in each table.
func (s *Status) View(maxRows int) View {
	v := View{Node: Name(s.Node), Writable: s.Writable, Headline: state("No problems", Good), Problems: firstProblems(s.Problems), Tables: s.Tables()}
	if len(s.Problems) > 0 {
		v.Headline = state(Count(len(s.Problems), "problem"), Warn)
		if s.Problems[0].Severity == Error {
			v.Headline.Tone = Bad
		}
	}
	// The problems and the probes have the whole reasons.
	v.Ready, v.CanStop = state(Shorten(s.Ready.String(), 150), Good), state(Shorten(s.CanStop.String(), 150), Good)
	if !s.Ready.OK {
		v.Ready.Tone = Bad
	}
	if !s.CanStop.OK {
		v.CanStop.Tone = Warn
	}
	for i := range v.Tables {
		v.Tables[i].Cut(maxRows)
	}
	return v
}

// String returns "yes", or "no" with the first reasons.
func (a Answer) String() string {
	const shown = 3
	switch {
	case a.OK && len(a.Unchecked) > 0:
		return "yes (not checked: " + Names(a.Unchecked) + ")"
	case a.OK:
		return "yes"
	case len(a.Reasons) > shown:
		return "no. " + Printable(strings.Join(a.Reasons[:shown], "; ")) + "; and " + Count(len(a.Reasons)-shown, "more reason")
	}
	return "no. " + Printable(strings.Join(a.Reasons, "; "))
}

// firstProblems keeps the first problems of each part, so that a host with a thousand groups does not hide
// the problems of other parts.
func firstProblems(problems []Problem) []Problem {
	const shown = 6
	var kept []Problem
	var long []string
	counts := map[string]int{}
	for _, p := range problems {
		part, _, _ := strings.Cut(p.Part, "/")
		if counts[part]++; counts[part] <= shown {
			kept = append(kept, Problem{p.Severity, Name(p.Part), Printable(Shorten(p.Text, 400))})
		} else if counts[part] == shown+1 {
			long = append(long, part)
		}
	}
	for _, part := range long {
		kept = append(kept, Problem{Warning, Name(part), "and " + Count(counts[part]-shown, "more problem") + ", which the JSON has"})
	}
	return kept
}
