package gossip

import (
	"encoding/json"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestChanges(t *testing.T) {
	a := Member{Name: "a"}
	with := func(change func(m *Member)) *Member {
		m := a
		change(&m)
		return &m
	}
	suspected := with(func(m *Member) { m.Suspected = true })
	failed := with(func(m *Member) { m.failed = true })
	left := with(func(m *Member) { m.left = true })
	moved := with(func(m *Member) { m.Address = "elsewhere" })
	restarted := with(func(m *Member) { m.Started = time.UnixMilli(5) })
	changed := with(func(m *Member) { m.SharedValues = map[string]string{"zone": "eu"} })
	for _, c := range []struct {
		name          string
		before, after *Member
		want          string
	}{
		{"joins", nil, &a, "[joined]"},
		{"joins while suspected", nil, suspected, "[joined suspected]"},
		{"failed before it was known", nil, failed, "[]"},
		{"is suspected", &a, suspected, "[suspected]"},
		{"refutes", suspected, &a, "[refuted]"},
		{"fails", suspected, failed, "[failed]"},
		{"fails while the reader is away", &a, failed, "[failed]"},
		{"leaves", &a, left, "[left]"},
		{"leaves after it has failed", failed, left, "[]"},
		{"comes back", failed, &a, "[joined]"},
		{"joins again", left, &a, "[joined]"},
		{"moves", &a, moved, "[updated]"},
		{"restarts", &a, restarted, "[updated]"},
		{"has a value", &a, changed, "[updated]"},
		{"refutes with a value", suspected, changed, "[refuted updated]"},
		{"nothing happens", &a, with(func(*Member) {}), "[]"},
		{"is forgotten", failed, nil, "[]"},
		{"is forgotten by an isolated node", &a, nil, "[failed]"},
	} {
		list := func(m *Member) (list []*Member) {
			if m != nil {
				list = []*Member{m}
			}
			return list
		}
		kinds := []EventKind{}
		for _, e := range changes(list(c.before), list(c.after)) {
			require.Equal(t, "a", e.Member.Name)
			kinds = append(kinds, e.Kind)
		}
		require.Equal(t, c.want, fmt.Sprint(kinds), c.name)
	}
}

func TestChangesComparesByName(t *testing.T) {
	a, b, c, d := &Member{Name: "a"}, &Member{Name: "b"}, &Member{Name: "c"}, &Member{Name: "d"}
	require.Equal(t, []Event{{Joined, *a}, {Joined, *c}, {Joined, *d}}, changes([]*Member{b}, []*Member{a, b, c, d}))
}

func TestEventKindAsText(t *testing.T) {
	text, err := json.Marshal([]EventKind{Joined, Left, 9})
	require.NoError(t, err)
	require.JSONEq(t, `["joined", "left", "EventKind(9)"]`, string(text))
}
