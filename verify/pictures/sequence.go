package main

import (
	"fmt"
	"slices"
	"time"
)

// A sequence is a sequence diagram. Each node has a vertical line, and time runs downwards.
type sequence struct {
	title string
	nodes []string
	roles map[string]string // follow the names of the nodes
	// timeFormat formats the time of a row, in the margin. The default is no time.
	timeFormat func(time.Duration) string
	// describe returns the text and the color of a message. An empty text hides the message. It is
	// called in the order of the events. Of equal messages, the diagram shows the first.
	describe func(message event) (string, color)
}

func seconds(d time.Duration) string      { return fmt.Sprintf("%.1f s", d.Seconds()) }
func milliseconds(d time.Duration) string { return fmt.Sprintf("%d ms", d.Milliseconds()) }

// visible returns the notes, and the messages that the diagram shows, with their texts.
func (s sequence) visible(events []event) (shown []event) {
	for _, e := range events {
		if e.isMessage() {
			e.text, e.color = s.describe(e)
		}
		repeated := e.isMessage() && slices.ContainsFunc(shown, func(earlier event) bool {
			return earlier.from == e.from && earlier.to == e.to && earlier.text == e.text && earlier.lost == e.lost
		})
		if e.text != "" && !repeated {
			shown = append(shown, e)
		}
	}
	return shown
}

// x returns the position of the line of a node.
func (s sequence) x(node string) int {
	margin := 10
	if s.timeFormat != nil {
		margin = 50
	}
	return margin + (width-margin-10)*(2*slices.Index(s.nodes, node)+1)/(2*len(s.nodes))
}

// sharesRow reports whether two events say the same, and do not overlap if they are in one row.
func (s sequence) sharesRow(a, b event) bool {
	leftOf := func(a, b event) bool { return max(s.x(a.from), s.x(a.to)) <= min(s.x(b.from), s.x(b.to)) }
	sameTime := s.timeFormat == nil || s.timeFormat(a.at) == s.timeFormat(b.at)
	return a.text == b.text && a.to != b.to && sameTime && (leftOf(a, b) || leftOf(b, a))
}

func (s sequence) draw(events []event) string {
	const top, rowHeight = 72, 36
	events = s.visible(events)
	rows := make([]int, len(events))
	y := top + 6
	for i, e := range events {
		if i == 0 || !s.sharesRow(events[i-1], e) {
			y += rowHeight
		}
		rows[i] = y
	}
	var c canvas
	for _, node := range s.nodes {
		c.path(gray+" thin", "M%d %dV%d", s.x(node), top, y+24)
		c.box(s.x(node)-80, top-16, 160, 32, plain)
		c.text(s.x(node), top, plain+" bold", node+s.roles[node])
	}
	for i, e := range events { // first, so that the notes cover the arrows
		if e.isMessage() {
			s.drawMessage(&c, e, rows[rowOfSending(events, i)]+8, rows[i]+8)
		}
	}
	lastTime := ""
	for i, e := range events {
		if s.timeFormat != nil && s.timeFormat(e.at) != lastTime {
			lastTime = s.timeFormat(e.at)
			c.text(12, rows[i], gray+" small left", lastTime)
		}
		switch {
		case e.isMessage():
		case e.from == "":
			c.path(e.color+" dashed", "M64 %dH%d", rows[i], width-24)
			c.label((s.x(s.nodes[0])+s.x(s.nodes[len(s.nodes)-1]))/2, rows[i], e.color, e.text)
		default:
			c.label(s.x(e.from), rows[i], e.color, e.text)
		}
	}
	return c.svg(s.title, y+40)
}

// rowOfSending returns the event beside which the arrow of message i begins. The arrow of a slow
// message begins at the last event before it was sent. All other arrows are straight.
func rowOfSending(events []event, i int) int {
	const slow = 10 * time.Millisecond
	if events[i].at-events[i].sentAt < slow {
		return i
	}
	return max(0, slices.IndexFunc(events, func(e event) bool { return e.at > events[i].sentAt })-1)
}

func (s sequence) drawMessage(c *canvas, e event, fromY, y int) {
	from, to := s.x(e.from), s.x(e.to)
	step := s.x(s.nodes[1]) - s.x(s.nodes[0])
	if to < from {
		step = -step
	}
	if e.lost {
		c.path(gray+" dashed", "M%d %dH%d", from, y, to-step/6)
		c.cross(to-step/6, y)
		c.text(from+step/2, y-13, gray, e.text+" (lost)")
		return
	}
	if fromY == y {
		c.arrow(from, to, y, e.color)
		c.text(from+step/2, y-13, e.color, e.text)
		return
	}
	bend := from + step*2/3
	c.path(e.color, "M%d %dL%d %d", from+step/3, fromY-8, bend, y) // from the side of the note
	c.arrow(bend, to, y, e.color)
	c.text(from+step/2, fromY+(y-fromY)/5, e.color+" left", e.text)
}
