package adminapi

import (
	"slices"
	"strings"
)

// A View is a Status for people. All its texts are printable.
type View struct {
	Node     string  `json:"node"`
	Version  string  `json:"version"`
	Writable bool    `json:"writable"`
	Headline Cell    `json:"headline"`
	Ready    Cell    `json:"ready"`
	CanStop  Cell    `json:"canStop"`
	Problems []Cause `json:"problems"`
	Tables   []Table `json:"tables"`
}

// View returns the status with at most maxRows rows in each table.
func (s *Status) View(maxRows int) View {
	v := View{Node: Name(s.Node), Version: Printable(s.Version), Writable: s.Writable, Headline: state("No problems", Good), Tables: s.Tables()}
	if all := causes(s.Problems); len(all) > 0 {
		v.Headline, v.Problems = state(Count(len(all), "problem"), Warn), firstCauses(all)
		if all[0][0].Severity == Error {
			v.Headline.Tone = Bad
		}
	}
	// The problems and the probes have the whole reasons.
	v.Ready, v.CanStop = state(Shorten(s.readiness(), 150), Good), state(Shorten(s.CanStop.String(), 150), Good)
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

// readiness returns the answer of the probe. Its reasons are symptoms, so it refers to the problems if
// each part that is not ready has one.
func (s *Status) readiness() string {
	var parts []string
	for _, reason := range s.Ready.Reasons {
		i := slices.IndexFunc(s.Problems, func(p Problem) bool { return strings.HasPrefix(reason, Name(p.Part)+": ") })
		if i < 0 {
			return s.Ready.String()
		}
		parts = append(parts, s.Problems[i].Part)
	}
	if len(parts) == 0 {
		return s.Ready.String()
	}
	return "no. See the problems of " + Names(parts)
}

// String returns "yes", or "no" with the first reasons.
func (a Answer) String() string {
	const shown = 3
	var notes []string
	if len(a.Unchecked) > 0 {
		notes = append(notes, "not checked: "+Names(a.Unchecked))
	}
	if len(a.Unavailable) > 0 {
		notes = append(notes, "unavailable while this node is down: "+Names(a.Unavailable))
	}
	switch {
	case a.OK && len(notes) > 0:
		return "yes (" + strings.Join(notes, "; ") + ")"
	case a.OK:
		return "yes"
	case len(a.Reasons) > shown:
		return "no. " + Printable(strings.Join(a.Reasons[:shown], "; ")) + "; and " + Count(len(a.Reasons)-shown, "more reason")
	}
	return "no. " + Printable(strings.Join(a.Reasons, "; "))
}
