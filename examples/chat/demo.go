package main

import (
	"fmt"
	"io"

	"github.com/parley-go/parley/vclock"
)

const introduction = `Ann asks a question, Ben answers, and Ann replies. Some connections are slower, so an answer can
arrive before its question. Each message therefore carries a vector clock, which counts the messages
from each person that its author had seen, including the new one.`

const explanation = `
The clocks told Cleo's device that earlier messages were missing, so it waited for them.`

func run(out io.Writer) error {
	fmt.Fprint(out, introduction, "\n\n")
	ann, ben, cleo := &device{name: "ann"}, &device{name: "ben"}, &device{name: "cleo"}
	question := ann.write("Dinner tonight?")
	ben.receive(question)
	answer := ben.write("Yes, at eight!")
	ann.receive(answer)
	thanks := ann.write("Great, I'll cook.")

	fmt.Fprintln(out, "Cleo receives the messages in the wrong order:")
	for _, m := range []message{thanks, answer, question} {
		before := len(cleo.shown)
		cleo.receive(m)
		fmt.Fprintf(out, "  receives %-20q clock %-14v shows", m.text, m.clock)
		if len(cleo.shown) == before {
			fmt.Fprint(out, " nothing yet")
		}
		for _, s := range cleo.shown[before:] {
			fmt.Fprintf(out, " %q", s.text)
		}
		fmt.Fprintln(out)
	}
	if len(cleo.shown) != 3 || !inOrder(cleo.shown) {
		return fmt.Errorf("wrong order: %v", cleo.shown)
	}
	fmt.Fprintln(out, explanation)
	fmt.Fprintln(out, "OK: no answer appears before its question.")
	return nil
}

// inOrder reports whether every message comes after those that its author had seen.
func inOrder(messages []message) bool {
	for i, m := range messages {
		for _, later := range messages[i+1:] {
			if later.clock.Compare(m.clock) == vclock.Before {
				return false
			}
		}
	}
	return true
}
