package adminapi

import "slices"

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

func (s IndexState) cell() Cell {
	switch s {
	case IndexReady:
		return state(string(s), Good)
	case IndexBlocked:
		return state(string(s), Bad)
	}
	return state(string(s), Warn)
}

func (d DB) indexTable() Table {
	t := NewTable("Indexes", d.Name, "Table", "Fields", "State", "#Built", "#Size", "#Duplicates", "Claimed by", "ID")
	var bytes int64
	for _, index := range d.Indexes {
		bytes += index.Bytes
		table, fields := index.nameCells()
		var id Cell
		if d.needsID(index) {
			id = text(index.ID)
		}
		t.Add(table, fields, index.State.cell(), index.progressCell(), text(Bytes(index.Bytes)), index.duplicatesCell(), text(Names(index.ClaimedBy)), id)
	}
	t.Summary = Bytes(bytes) + " in all."
	if slices.ContainsFunc(d.Indexes, func(index DBIndex) bool { return index.State == IndexIncomplete }) {
		t.Summary += " For an incomplete index, see the status of a member that claims it."
	}
	return t
}

// needsID reports whether the table and the fields do not tell an index from the others.
func (d DB) needsID(index DBIndex) bool {
	looksAlike := func(other DBIndex) bool {
		return other.ID != index.ID && other.Table == index.Table && slices.Equal(other.Fields, index.Fields)
	}
	return len(index.Fields) == 0 || slices.ContainsFunc(d.Indexes, looksAlike)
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

func (i DBIndex) progressCell() Cell {
	if i.State == IndexReady || i.State == IndexDropping {
		return Cell{}
	}
	return share(i.Progress)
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
