package main

import (
	"fmt"
	"maps"
	"math"
	"slices"

	"github.com/parley-go/parley/ring"
	"github.com/parley-go/parley/transport/sim"
)

const (
	ringRadius = 105
	ringY      = 222
)

// The nodes and keys of the picture. Their hashes are far enough apart for labels.
var (
	nodeColors = map[string]color{"db1": blue, "db2": purple, "db3": green, "db4": orange}
	ringKeys   = []string{"ben", "cleo", "finn", "ida", "mia", "ola", "ron", "sam", "ted", "wes"}
)

// drawRing needs no network, because every node computes the same ring.
func drawRing(w *sim.World) string {
	r, err := ring.New(ring.Config{VirtualNodes: 1}, ring.Node{Name: "db1"}, ring.Node{Name: "db2"}, ring.Node{Name: "db3"})
	check(w, err)
	before := r.Snapshot()
	check(w, r.Add(ring.Node{Name: "db4"}))
	after := r.Snapshot()

	moved := 0
	for _, key := range ringKeys {
		from, _ := before.Owner(key)
		if to, _ := after.Owner(key); to != from {
			moved++
		}
	}
	var c canvas
	drawOwners(&c, 190, before)
	drawOwners(&c, 570, after)
	c.text(190, 68, plain, "Each node owns the keys on its arc")
	c.text(570, 68, orange+" bold", fmt.Sprintf("db4 joins, and takes %d of the %d keys", moved, len(ringKeys)))
	c.arrow(360, 400, ringY, gray)
	return c.svg("A new node takes over one arc, and all other keys stay", 372)
}

// pointOf returns the place of a hash on a circle around centerX.
func pointOf(centerX, radius int, hash uint64) (x, y int) {
	sin, cos := math.Sincos(2 * math.Pi * float64(hash) / math.MaxUint64)
	return centerX + int(math.Round(float64(radius)*sin)), ringY - int(math.Round(float64(radius)*cos))
}

func drawOwners(c *canvas, centerX int, s *ring.Snapshot) {
	arcs := map[string]ring.Span{}
	for span, names := range s.Spans(1) {
		if first, ok := arcs[names[0]]; ok { // the last span goes on in the first
			span.End = first.End
		}
		arcs[names[0]] = span
	}
	for _, name := range slices.Sorted(maps.Keys(arcs)) {
		arc := arcs[name]
		length := arc.End - arc.Start // wraps around, as the ring does
		fromX, fromY := pointOf(centerX, ringRadius, arc.Start)
		toX, toY := pointOf(centerX, ringRadius, arc.End)
		overHalf := length >> 63
		c.path(nodeColors[name]+" thick", "M%d %dA%d %d 0 %d 1 %d %d", fromX, fromY, ringRadius, ringRadius, overHalf, toX, toY)
		x, y := pointOf(centerX, ringRadius-40, arc.Start+length/2)
		c.label(x, y, nodeColors[name], name)
	}
	for _, key := range ringKeys {
		owner, _ := s.Owner(key)
		x, y := pointOf(centerX, ringRadius, ring.Hash(key))
		c.circle(x, y, 6, plain)
		x, y = pointOf(centerX, ringRadius+28, ring.Hash(key))
		c.text(x, y, nodeColors[owner], key)
	}
}
