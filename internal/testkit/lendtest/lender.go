// Package lendtest finds a part that keeps a string or a slice of its caller after the call has returned.
// Fiber and fasthttp overwrite that memory for their next request. The table of programs is in verify/keys.
package lendtest

import (
	"errors"
	"fmt"
	"runtime"
	"slices"
	"strings"
	"unsafe"
	"weak"
)

// A buffer is large enough to be an object of its own for the garbage collector.
type buffer [256]byte

// A Lender gives strings and slices to one run of a program. It is not safe for concurrent use.
type Lender struct {
	lends bool
	loans []loan   // since the last Reuse
	kept  []loan   // still reachable at a Reuse
	notes []string // the results of the program
}

type loan struct {
	text   string
	buffer weak.Pointer[buffer]
}

// Compare runs a program twice: with ordinary memory, and with memory that [Lender.Reuse] overwrites.
// It returns an error if the notes of the two runs differ, or if that memory was still referred to.
func Compare(program func(*Lender)) error {
	ordinary, lent := &Lender{}, &Lender{lends: true}
	program(ordinary)
	program(lent)
	var errs []error
	if !slices.Equal(lent.notes, ordinary.notes) {
		errs = append(errs, fmt.Errorf("the results are %q, but %q with ordinary memory", lent.notes, ordinary.notes))
	}
	for _, l := range lent.kept {
		errs = append(errs, fmt.Errorf("%q is still referred to after its call", l.text))
	}
	if len(lent.loans) > 0 {
		errs = append(errs, errors.New("the program has not called Reuse after its last call"))
	}
	return errors.Join(errs...)
}

// Bytes returns text in a slice that is valid until Reuse. It panics if text has more than 256 bytes.
func (l *Lender) Bytes(text string) []byte {
	if !l.lends {
		return []byte(text)
	}
	b := new(buffer)
	copy(b[:], text)
	l.loans = append(l.loans, loan{text, weak.Make(b)})
	return b[:len(text):len(text)]
}

// Text is like Bytes, but returns a string.
func (l *Lender) Text(text string) string {
	b := l.Bytes(text)
	return unsafe.String(unsafe.SliceData(b), len(b))
}

// Reuse stands for the next request. It changes each 1 in the lent memory to a 2, so "user1" becomes "user2".
func (l *Lender) Reuse() {
	const collections = 3 // a sync.Pool keeps its items for two
	for i := 0; i < collections && len(l.loans) > 0; i++ {
		runtime.GC()
		l.loans = slices.DeleteFunc(l.loans, func(n loan) bool { return n.buffer.Value() == nil })
	}
	for _, n := range l.loans {
		n.write(strings.ReplaceAll(n.text, "1", "2"))
	}
	l.kept = append(l.kept, l.loans...)
	l.loans = nil
}

// Restore undoes all calls of Reuse. A part whose keys have changed could panic or block in Close.
func (l *Lender) Restore() {
	for _, n := range l.kept {
		n.write(n.text)
	}
}

func (n loan) write(text string) {
	if b := n.buffer.Value(); b != nil {
		copy(b[:], text)
	}
}

// Note records results that must be the same in both runs.
func (l *Lender) Note(values ...any) {
	l.notes = append(l.notes, strings.TrimSpace(fmt.Sprintln(values...)))
}
