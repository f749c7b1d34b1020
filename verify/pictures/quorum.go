package main

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/parley-go/parley/quorum"
	"github.com/parley-go/parley/ring"
	"github.com/parley-go/parley/transport/sim"
	"github.com/parley-go/parley/vclock"
)

const key = "color"

// owners lists the owners of the key.
var owners = []string{"a", "b", "c"}

// A quorumNode is a *quorum.Store or a *quorum.Siblings.
type quorumNode interface {
	Ready(ctx context.Context) error
	Close() error
}

// startQuorum starts the owners, and returns them with their storages.
func startQuorum[N quorumNode](r *recorder, prefix string, start func(quorum.Config) (N, error)) (map[string]N, map[string]quorum.Storage) {
	var members []ring.Node
	for _, name := range owners {
		members = append(members, ring.Node{Name: prefix + name})
	}
	placement, err := ring.New(ring.Config{}, members...)
	check(r.world, err)
	nodes, storages := map[string]N{}, map[string]quorum.Storage{}
	for _, name := range owners {
		storages[name] = quorum.NewMemory()
		nodes[name], err = start(quorum.Config{Transport: r.join(prefix + name), Ring: placement, Storage: storages[name]})
		check(r.world, err)
		closeAtEnd(r.world, nodes[name].Close)
	}
	for _, name := range owners {
		check(r.world, nodes[name].Ready(r.world.T().Context()))
	}
	return nodes, storages
}

func drawQuorum(w *sim.World) string {
	r, ctx := &recorder{world: w}, w.T().Context()
	stores, storages := startQuorum(r, "", quorum.Start)
	_, err := stores["a"].Put(ctx, key, []byte("old"), quorum.Version{})
	check(w, err)
	time.Sleep(5 * time.Second)

	w.Partition([]string{"a", "b"}, []string{"c"})
	_, err = stores["a"].Put(ctx, key, []byte("new"), quorum.Version{})
	check(w, err)
	stored := map[string]string{}
	var written []string
	for _, name := range owners {
		record, err := storages[name].Get(key)
		check(w, err)
		stored[name] = string(record.Value)
		if stored[name] == "new" {
			written = append(written, name)
		}
	}

	w.Partition([]string{"a"}, []string{"b", "c"})
	r.begin()
	value, err := stores["c"].Get(ctx, key)
	check(w, err)
	result, _ := value.Newest()
	asked := []string{"c"} // an owner reads its own copy without a message
	for _, e := range r.recorded() {
		if e.from == "c" && !e.lost && bytes.Contains(e.body, []byte(key)) {
			asked = append(asked, e.to)
		}
	}

	var c canvas
	x := func(name string) int { return 180 + 200*slices.Index(owners, name) }
	frame := func(names []string, top, textY int, class color, text string) {
		left, right := x(slices.Min(names))-85, x(slices.Max(names))+85
		c.path(class, "M%d %dH%dv140H%dz", left, top, right, left)
		c.text((left+right)/2, textY, class+" bold", text)
	}
	frame(written, 60, 80, blue, fmt.Sprintf(`1. The write of "new" reaches %d of 3`, len(written)))
	frame(asked, 100, 220, orange, fmt.Sprintf("2. The read asks %d of 3, and returns %q", len(slices.Compact(asked)), result))
	for _, name := range owners {
		class := gray
		if slices.Contains(written, name) {
			class = blue
		}
		role := ""
		if slices.Contains(written, name) && slices.Contains(asked, name) {
			class, role = green, " is in both"
		}
		c.box(x(name)-65, 118, 130, 64, class)
		c.text(x(name), 138, class+" bold", name+role)
		c.text(x(name), 162, class, fmt.Sprintf("has %q", stored[name]))
	}
	return c.svg("Any two of three overlap, so a read meets the last write", 262)
}

// A partitionResult has what a client on each side of a partition was told.
type partitionResult struct {
	writeErr, readErr error
	read              [][]byte
}

// drawCAP writes on a and then reads on c, which is cut off, in both kinds of store.
func drawCAP(w *sim.World) string {
	r, ctx := &recorder{world: w}, w.T().Context()
	stores, _ := startQuorum(r, "cp-", quorum.Start)
	siblings, _ := startQuorum(r, "ap-", func(c quorum.Config) (*quorum.Siblings, error) {
		c.W = 1
		return quorum.StartSiblings(c)
	})
	_, err := stores["a"].Put(ctx, key, []byte("old"), quorum.Version{})
	check(w, err)
	check(w, siblings["a"].Put(ctx, key, []byte("old"), vclock.Clock{}))
	time.Sleep(5 * time.Second)
	w.Partition([]string{"cp-a", "cp-b", "ap-a", "ap-b"}, []string{"cp-c", "ap-c"})

	var cp, ap partitionResult
	_, cp.writeErr = stores["a"].Put(ctx, key, []byte("new"), quorum.Version{})
	value, err := stores["c"].Get(ctx, key)
	cp.read, cp.readErr = value.Siblings, err

	_, seen, err := siblings["a"].Get(ctx, key)
	check(w, err)
	ap.writeErr = siblings["a"].Put(ctx, key, []byte("new"), seen)
	ap.read, _, ap.readErr = siblings["c"].Get(ctx, key)

	var c canvas
	c.path(plain, "M290 84H380")
	c.path(gray+" dashed", "M380 84H620")
	c.path(red+" dashed", "M480 102V246")
	c.cross(480, 84)
	c.text(480, 64, red, "partition")
	for i, x := range []int{290, 380, 620} {
		c.circle(x, 84, 20, plain)
		c.text(x, 84, plain+" bold", owners[i])
	}
	c.text(335, 128, plain, `1. A client writes "new" on a`)
	c.text(620, 128, plain, "2. A client reads on c")
	cp.draw(&c, 170, "Consistent (CP)", "quorum.Store")
	ap.draw(&c, 224, "Available (AP)", "quorum.Siblings, W=1")
	return c.svg("A node that is cut off must either refuse or risk an old answer", 268)
}

func (p partitionResult) draw(c *canvas, y int, choice, store string) {
	c.text(30, y-9, plain+" bold left", choice)
	c.text(30, y+11, gray+" small left", store)
	if p.writeErr != nil {
		c.label(335, y, red, "gets an error")
	} else {
		c.label(335, y, green, "succeeds")
	}
	if p.readErr != nil {
		c.label(620, y, red, "gets an error")
	} else {
		c.label(620, y, orange, fmt.Sprintf("gets %q", bytes.Join(p.read, []byte(", "))))
	}
}
