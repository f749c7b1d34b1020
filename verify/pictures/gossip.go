package main

import (
	"time"

	"github.com/parley-go/parley/gossip"
	"github.com/parley-go/parley/transport/sim"
)

// drawGossip shows what node a learns about c, which is first cut off for a moment and then crashes.
func drawGossip(w *sim.World) string {
	r, names := &recorder{world: w}, []string{"a", "b", "c"}
	clusters := map[string]*gossip.Cluster{}
	for _, name := range names {
		cluster, err := gossip.Start(gossip.Config{Transport: r.join(name), Seeds: names})
		check(w, err)
		closeAtEnd(w, cluster.Close)
		clusters[name] = cluster
	}
	time.Sleep(20 * time.Second)
	r.begin()

	r.note("c", red, "loses its network")
	w.Partition([]string{"a", "b"}, []string{"c"})
	suspicions := 0
	for e := range clusters["a"].Events(w.T().Context()) {
		if e.Member.Name != "c" {
			continue
		}
		if e.Kind == gossip.Failed {
			r.note("a", red, "not refuted: c has failed")
			break
		}
		switch e.Kind {
		case gossip.Suspected:
			r.note("a", orange, "suspects c")
			if suspicions++; suspicions == 1 {
				time.Sleep(300 * time.Millisecond)
				r.note("c", green, "has its network again")
				w.Heal()
			}
		case gossip.Refuted:
			r.note("a", green, "c stays a member")
			time.Sleep(3300 * time.Millisecond)
			r.note("c", red, "crashes")
			w.Crash("c")
		}
	}

	var asked, told, refuted bool
	return sequence{
		title:      "c refutes a suspicion after an outage, but not after a crash",
		nodes:      names,
		timeFormat: seconds,
		describe: func(e event) (string, color) {
			m := decodeGossip(e.body)
			state, aboutC := m.states["c"]
			switch {
			case refuted: // the messages after the crash are like those before
			case m.kind == gossipPing && e.to == "c" && e.lost && (e.from == "a" || asked):
				return "ping", gray
			case m.kind == gossipPingReq && e.from == "a" && m.about == "c":
				asked = true
				return "can you reach c?", blue
			case m.kind == gossipPingReqReply && e.to == "a" && m.about == "c" && !m.reached:
				return "no", blue
			case e.to == "c" && !e.lost && aboutC && state == gossipSuspect && !told:
				told = true
				return "you are suspected", orange
			case told && e.from == "c" && e.to == "a" && !e.lost && aboutC && state == gossipAlive:
				refuted = true
				return "I am alive", green
			}
			return "", plain
		},
	}.draw(r.recorded())
}
