package adminapi

import (
	"fmt"
	"slices"
)

// A DBIndex describes an index of a DB. Table and Fields are empty if only another node knows them so far.
type DBIndex struct {
	ID         string     `json:"id"`
	Table      string     `json:"table"`
	Fields     []string   `json:"fields,omitempty"`
	Unique     bool       `json:"unique,omitempty"`
	State      IndexState `json:"state"`
	Progress   float64    `json:"progress"` // of its build, from 0 to 1
	Bytes      int64      `json:"bytes"`
	Duplicates int        `json:"duplicates,omitempty"`
	ClaimedBy  []string   `json:"claimedBy,omitempty"`
}

// An IndexState says what one node knows of the build of an index.
type IndexState string

// The states of an index.
const (
	IndexReady      IndexState = "ready"
	IndexBuilding   IndexState = "building"   // this node builds it
	IndexBlocked    IndexState = "blocked"    // this node cannot, and has a problem that says why
	IndexIncomplete IndexState = "incomplete" // only other members declare it, and only they know whether it goes on
	IndexDropping   IndexState = "dropping"   // no member declares it
)

func (d DB) indexTable() Table {
	t := NewTable("Indexes", d.Name, "Table", "Fields", "State", "#Size", "#Duplicates", "Claimed by")
	var bytes int64
	for _, index := range d.Indexes {
		bytes += index.Bytes
		table, fields := index.nameCells()
		t.Add(table, fields, index.stateCell(), text(Bytes(index.Bytes)), index.duplicatesCell(), text(Names(index.ClaimedBy)))
	}
	t.Summary = Bytes(bytes) + " in all."
	if slices.ContainsFunc(d.Indexes, func(index DBIndex) bool { return index.State == IndexIncomplete }) {
		t.Summary += " For an incomplete index, see the status of a member that claims it."
	}
	return t
}

func (i DBIndex) nameCells() (table, fields Cell) {
	switch {
	case len(i.Fields) == 0:
		return text("(unknown)"), Cell{}
	case i.Unique:
		return tableName(i.Table), text(Names(i.Fields) + " (unique)")
	}
	return tableName(i.Table), text(Names(i.Fields))
}

func (i DBIndex) stateCell() Cell {
	withProgress := fmt.Sprintf("%s (%d%%)", i.State, int(100*i.Progress))
	switch i.State {
	case IndexReady:
		return state(string(i.State), Good)
	case IndexDropping:
		return state(string(i.State), Warn)
	case IndexBlocked:
		return state(withProgress, Bad)
	}
	return state(withProgress, Warn)
}

func (i DBIndex) duplicatesCell() Cell {
	if !i.Unique {
		return Cell{}
	}
	cell := number(i.Duplicates)
	if i.Duplicates > 0 {
		cell.Tone = Warn
	}
	return cell
}
