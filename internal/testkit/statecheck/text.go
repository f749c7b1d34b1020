package statecheck

import (
	"bytes"
	"fmt"
	"unicode"
	"unicode/utf8"
)

// The questions that lead from a failure to its likely cause.
const (
	AskCopy    = "Does Snapshot copy the state, with all its maps, slices and pointers?"
	AskOutside = "Does code outside Apply change the state, such as a handler, a goroutine or Snapshot?"
	AskOld     = "Does Restore keep old data?"
	AskSkip    = "Does Restore skip or change a part of the snapshot?"
	AskLack    = "Does the snapshot lack a field, and does Restore rebuild all indexes and caches?"
	AskBatch   = "Does Apply treat every command of a batch as if it came alone?"
	AskKeep    = "Does Apply keep Data without copying it?"
	AskChange  = "Does Apply write to Data, which is shared?"
	AskReuse   = "Does Apply reuse the memory of a Result?"
	AskRefusal = "An error stops every node, so a refusal belongs in the Result."
)

// NoteUnsorted says what a Comparer leaves out while Unsorted is true.
const NoteUnsorted = "Snapshot writes the same state in different orders, so the test misses differences that are only in the order of bytes. " +
	"Sort the keys of maps to find those, too."

// Difference shows the first place at which a and b differ, on two lines.
func (c *Comparer) Difference(nameA string, a []byte, nameB string, b []byte) string {
	const before, after = 50, 40
	at := 0
	for at < min(len(a), len(b)) && a[at] == b[at] {
		at++
	}
	width := max(len(nameA), len(nameB)) + len(":")
	line := func(name string, data []byte) string {
		from, to := max(0, at-before), min(len(data), at+after)
		text := Text(data[from:to])
		if from > 0 {
			text = "..." + text
		}
		if to < len(data) {
			text += "..."
		}
		return fmt.Sprintf("  %-*s %s", width, name+":", text)
	}
	lines := line(nameA, a) + "\n" + line(nameB, b)
	if c.Unsorted() {
		lines += "\n  (Snapshot does not sort, so the difference that matters can come later.)"
	}
	return lines
}

// Text returns the beginning of data. It quotes what is empty or no text.
func Text(data []byte) string {
	const limit = 200
	if len(data) > limit {
		return Text(data[:limit]) + "..."
	}
	line := bytes.TrimSuffix(data, []byte("\n"))
	if len(line) > 0 && utf8.Valid(line) && !bytes.ContainsFunc(line, unicode.IsControl) {
		return string(line)
	}
	return fmt.Sprintf("%q", data)
}
