package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/parley-go/parley/crdt"
	"github.com/parley-go/parley/crdt/replicate"
	"github.com/parley-go/parley/transport/sim"
	"github.com/parley-go/parley/vclock"
)

func clockText(c vclock.Clock) string { return fmt.Sprintf("[a:%d b:%d]", c.Get("a"), c.Get("b")) }

// drawVectorClocks shows two nodes that edit a text, and send each other its clock.
func drawVectorClocks(w *sim.World) string {
	r, names := &recorder{world: w}, []string{"a", "b"}
	transports := map[string]recordedTransport{}
	clocks := map[string]*vclock.Clock{"a": {}, "b": {}}
	decode := func(body []byte) (c vclock.Clock) {
		if err := json.Unmarshal(body, &c); err != nil {
			w.T().Error(err)
		}
		return c
	}
	for _, name := range names {
		transports[name] = r.join(name)
		transports[name].Receive("edit", func(_ string, body []byte) {
			got, own := decode(body), clocks[name]
			switch got.Compare(*own) {
			case vclock.After:
				r.note(name, green, clockText(got)+" is newer than "+clockText(*own))
			case vclock.Concurrent:
				r.note(name, red, clockText(got)+" conflicts with "+clockText(*own))
			}
			own.Merge(got)
		})
	}
	edit := func(name string) {
		clocks[name].Tick(name)
		r.note(name, plain, "edits: "+clockText(*clocks[name]))
		time.Sleep(time.Second)
	}
	send := func(from, to string) {
		body, err := json.Marshal(clocks[from])
		check(w, err)
		check(w, transports[from].Send(to, "edit", body))
		time.Sleep(time.Second)
		w.Wait()
	}
	edit("a")
	send("a", "b")
	edit("b")
	edit("a")
	send("b", "a")

	return sequence{
		title:    "A conflict: each version has an edit that the other lacks",
		nodes:    names,
		describe: func(e event) (string, color) { return "the text, with " + clockText(decode(e.body)), blue },
	}.draw(r.recorded())
}

func drawCRDT(w *sim.World) string {
	type set = *crdt.ORSet[string]
	r, ctx, names := &recorder{world: w}, w.T().Context(), []string{"phone", "laptop"}
	stores := map[string]*replicate.Store[set]{}
	for _, name := range names {
		store, err := replicate.Start(crdt.NewORSet[string], replicate.Config{Transport: r.join(name), Service: "carts", Peers: names})
		check(w, err)
		closeAtEnd(w, store.Close)
		stores[name] = store
	}
	show := func(name string, c color, action string) {
		var items []string
		check(w, stores[name].View(ctx, "cart", func(s set) { items = slices.Sorted(s.All()) }))
		r.note(name, c, action+" {"+strings.Join(items, " ")+"}")
		time.Sleep(time.Millisecond)
	}
	update := func(name string, change func(set)) { check(w, stores[name].Update(ctx, "cart", change)) }
	check(w, stores["phone"].Ready(ctx))
	update("phone", func(s set) { s.Add("milk") })
	time.Sleep(10 * time.Second)
	r.begin()

	show("phone", plain, "has")
	show("laptop", plain, "has")
	r.note("", red, "the network is cut")
	w.Partition([]string{"phone"}, []string{"laptop"})
	update("phone", func(s set) { s.Add("eggs") })
	show("phone", blue, "adds eggs:")
	update("laptop", func(s set) { s.Add("tea") })
	show("laptop", orange, "adds tea:")
	update("laptop", func(s set) { s.Remove("milk") })
	show("laptop", orange, "removes milk:")
	time.Sleep(time.Second)
	r.note("", green, "the network works again")
	w.Heal()
	time.Sleep(10 * time.Second)
	show("phone", green, "has merged:")
	show("laptop", green, "has merged:")

	// Which node repairs the other first is left to chance, so the picture sorts the two messages.
	events := slices.DeleteFunc(r.recorded(), func(e event) bool { return e.lost })
	repair := events[slices.IndexFunc(events, event.isMessage) : len(events)-len(names)]
	slices.SortStableFunc(repair, func(a, b event) int { return strings.Compare(a.to, b.to) })
	return sequence{
		title: "Copies of a CRDT change apart, and merge to the same value",
		nodes: names,
		describe: func(e event) (string, color) {
			switch {
			case e.from == "phone" && bytes.Contains(e.body, []byte("eggs")):
				return "the changes of the phone", blue
			case e.from == "laptop" && bytes.Contains(e.body, []byte("tea")):
				return "the changes of the laptop", orange
			}
			return "", plain
		},
	}.draw(events)
}
