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

const tableHead = "\n### "

func (s section) String() string {
	text := s.method + "\n" + s.facts + "\n"
	if len(s.modules) > 0 {
		text += "\nVersions: " + strings.Join(s.modules, ", ") + ".\n"
	}
	return text + s.tables
}

// replaceTablesOf puts the tables into the text of an earlier section. The facts follow each of them,
// because those at the top describe the other tables.
func (s section) replaceTablesOf(earlier string) string {
	parts := strings.Split(earlier, tableHead)
	for _, table := range strings.Split(s.tables, tableHead)[1:] {
		name, _, _ := strings.Cut(table, "\n")
		table += "\nThis table was measured separately: " + s.facts + "\n"
		i := slices.IndexFunc(parts, func(part string) bool { return strings.HasPrefix(part, name+"\n") })
		if i < 0 {
			parts = append(parts, table)
		} else {
			parts[i] = table
		}
	}
	return strings.Join(parts, tableHead)
}
