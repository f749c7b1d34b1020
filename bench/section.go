package main

import (
	"slices"
	"strings"
)

// A section has what the program has measured in one folder, as Markdown.
type section struct {
	method  string
	facts   string // the machine, the commit and the number of runs
	modules []string
	tables  string
}

const (
	tableHead     = "\n## "
	separateFacts = "\nThis table was measured separately: "
	appendixMark  = "\n<!-- The rest of this page is written by hand, and the program keeps it. -->\n"
)

// tablesOnRequest are skipped unless a variable of the environment asks for them.
var tablesOnRequest = []string{"Aged", "AgedGroups", "Size", "Size10M"}

func (s section) String() string {
	text := s.method + "\n" + s.facts + "\n"
	if len(s.modules) > 0 {
		text += "\nVersions: " + strings.Join(s.modules, ", ") + ".\n"
	}
	return text + s.tables
}

// update returns the text of a page with the section. The appendix stays, and so do the other tables
// unless the section is whole.
func (s section) update(page string, whole bool) string {
	earlier, _, _ := strings.Cut(page, appendixMark)
	appendix := page[len(earlier):]
	if whole || earlier == "" {
		return s.withRequestedTablesOf(earlier) + appendix
	}
	return s.replaceTablesOf(earlier) + appendix
}

// withRequestedTablesOf returns the section, followed by those tablesOnRequest that only an earlier one
// has. It drops a table without facts of its own, because the new facts do not describe it.
func (s section) withRequestedTablesOf(earlier string) string {
	parts := []string{s.String()}
	for _, table := range strings.Split(earlier, tableHead)[1:] {
		name, _, _ := strings.Cut(table, "\n")
		measured := strings.Contains(s.tables, tableHead+name+"\n")
		if !measured && slices.Contains(tablesOnRequest, name) && strings.Contains(table, separateFacts) {
			parts = append(parts, table)
		}
	}
	return strings.Join(parts, tableHead)
}

// replaceTablesOf puts the tables into the text of an earlier section. The facts follow each of them,
// because those at the top describe the other tables.
func (s section) replaceTablesOf(earlier string) string {
	parts := strings.Split(earlier, tableHead)
	for _, table := range strings.Split(s.tables, tableHead)[1:] {
		name, _, _ := strings.Cut(table, "\n")
		table += separateFacts + s.facts + "\n"
		i := slices.IndexFunc(parts, func(part string) bool { return strings.HasPrefix(part, name+"\n") })
		if i < 0 {
			parts = append(parts, table)
		} else {
			parts[i] = table
		}
	}
	return strings.Join(parts, tableHead)
}
