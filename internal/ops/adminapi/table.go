package adminapi

import (
	"encoding/json"
	"fmt"
	"strings"
)

// A Table shows one part to people, on the page or in a terminal. All its texts are printable.
type Table struct {
	Kind    string   `json:"kind"`
	Title   string   `json:"title"`
	Summary string   `json:"summary"`
	Columns []Column `json:"columns"`
	Rows    []Row    `json:"rows"`
	More    int      `json:"more"` // rows that are left out
}

// A Column is the heading of a column.
type Column struct {
	Name    string `json:"name"`
	Numeric bool   `json:"numeric,omitempty"`
}

// A Row has one cell for each column.
type Row struct {
	Cells  []Cell  `json:"cells"`
	Action *Action `json:"action,omitempty"`
}

// A Tone is the colour of a cell.
type Tone string

// The tones.
const (
	Good Tone = "good"
	Warn Tone = "warn"
	Bad  Tone = "bad"
)

// A Cell is a text, perhaps with a bar of a length from 0 to 1.
type Cell struct {
	Text string   `json:"text"`
	Tone Tone     `json:"tone,omitempty"`
	Bar  *float64 `json:"bar,omitempty"`
}

// An Action is a button of the page.
type Action struct {
	Label    string `json:"label"`
	Question string `json:"question"`
	Path     string `json:"path"`
	Body     string `json:"body"`
}

// NewTable returns a table without rows. The name of a column of numbers begins with "#".
func NewTable(kind, title string, columns ...string) Table {
	t := Table{Kind: kind, Title: Name(title)}
	for _, c := range columns {
		name, numeric := strings.CutPrefix(c, "#")
		t.Columns = append(t.Columns, Column{name, numeric})
	}
	return t
}

// Add adds a row. The pointer is valid until the next call.
func (t *Table) Add(cells ...Cell) *Row {
	t.Rows = append(t.Rows, Row{Cells: cells})
	return &t.Rows[len(t.Rows)-1]
}

// AddTexts adds a row of plain texts.
func (t *Table) AddTexts(texts ...string) {
	cells := make([]Cell, len(texts))
	for i, s := range texts {
		cells[i] = text(s)
	}
	t.Add(cells...)
}

// Cut leaves out all but the first rows.
func (t *Table) Cut(rows int) {
	if len(t.Rows) > rows {
		t.Rows, t.More = t.Rows[:rows], t.More+len(t.Rows)-rows
	}
}

// dropEmptyColumns removes the columns that have no text in any row, such as zones that nobody uses.
func (t *Table) dropEmptyColumns() {
	for i := len(t.Columns) - 1; i >= 0; i-- {
		used := false
		for _, row := range t.Rows {
			used = used || row.Cells[i].Text != ""
		}
		if used {
			continue
		}
		t.Columns = append(t.Columns[:i], t.Columns[i+1:]...)
		for j, row := range t.Rows {
			t.Rows[j].Cells = append(row.Cells[:i], row.Cells[i+1:]...)
		}
	}
}

func text(s string) Cell                      { return Cell{Text: Printable(s)} }
func name(s string) Cell                      { return Cell{Text: Name(s)} }
func state(s string, tone Tone) Cell          { return Cell{Text: Printable(s), Tone: tone} }
func number[N int | int64 | uint64](n N) Cell { return Cell{Text: Number(n)} }

// share returns a cell with a percentage and a bar.
func share(part float64) Cell { return Cell{Text: fmt.Sprintf("%.1f%%", 100*part), Bar: &part} }

func action[R MemberRequest | RevokeRequest | QueueRequest](label, question, path string, request R) *Action {
	body, _ := json.Marshal(request) // these types always encode
	return &Action{label, question, path, string(body)}
}
