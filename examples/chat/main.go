// Command chat shows what a vector clock is for.
//
// Three people chat, and each device sends its messages directly to the others. Some connections are
// slower, so an answer can arrive before its question: Cleo reads "Yes, at eight!" and does not know
// what happens at eight. Timestamps do not help, because they do not show that a message is missing.
//
// So each message carries a vector clock. It says how many messages from each person its author had
// seen. The receiver holds a message back until it has shown all of those. Then no screen ever shows
// an answer before its question. This is called causal broadcast (Birman, Schiper and Stephenson, 1991).
//
//	go -C examples run ./chat
package main

import (
	"slices"

	"github.com/parley-go/parley/examples/internal/cli"
	"github.com/parley-go/parley/vclock"
)

type message struct {
	author, text string
	clock        vclock.Clock // the messages that the author had seen, including this one
}

type device struct {
	name  string
	clock vclock.Clock // the messages that are on the screen
	shown []message
	held  []message // received too early
}

// write shows a new message on this device and returns it for the others.
func (d *device) write(text string) message {
	d.clock.Tick(d.name)
	m := message{d.name, text, d.clock.Clone()}
	d.shown = append(d.shown, m)
	return m
}

// receive shows a message, and then all that were waiting for it. If an earlier message is missing, it
// holds the message back.
func (d *device) receive(m message) {
	d.held = append(d.held, m)
	for {
		i := slices.IndexFunc(d.held, d.canShow)
		if i < 0 {
			return
		}
		d.clock.Merge(d.held[i].clock)
		d.shown = append(d.shown, d.held[i])
		d.held = slices.Delete(d.held, i, i+1)
	}
}

// canShow reports whether this device shows all other messages that the author had seen.
func (d *device) canShow(m message) bool {
	for name, count := range m.clock.All() {
		if name == m.author {
			count-- // the message itself
		}
		if d.clock.Get(name) < count {
			return false
		}
	}
	return true
}

const help = `chat shows how vector clocks put messages in order. It takes no arguments.`

func main() { cli.MainWithoutArguments("chat", help, run) }
