package main

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/raft/core"
	"github.com/parley-go/parley/transport/sim"
)

const command = "x=1"

// A recordedStorage takes a millisecond to save, and notes when it has saved the command.
type recordedStorage struct {
	raft.Storage
	node     string
	recorder *recorder
}

func (s recordedStorage) Save(b raft.Batch) error {
	time.Sleep(time.Millisecond)
	for _, entry := range b.Entries {
		if bytes.Contains(entry.Data, []byte(command)) {
			s.recorder.note(s.node, blue, "saves "+command+" in its log")
		}
	}
	return s.Storage.Save(b)
}

// A recordedMachine notes the commands that it applies. The runs are too short for snapshots.
type recordedMachine struct {
	node     string
	recorder *recorder
}

func (m recordedMachine) Apply(commands []raft.Command) error {
	for _, c := range commands {
		m.recorder.note(m.node, green, "commits and applies "+string(c.Data))
	}
	return nil
}

func (recordedMachine) Snapshot() (func(io.Writer) error, error) { return nil, errors.ErrUnsupported }
func (recordedMachine) Restore(io.Reader) error                  { return errors.ErrUnsupported }

// startRaft starts the voters a, b and c, and makes one of them the leader.
func startRaft(r *recorder, leader string) map[string]*raft.Node {
	w, names := r.world, []string{"a", "b", "c"}
	nodes := map[string]*raft.Node{}
	for _, name := range names {
		node, err := raft.Start(raft.Config{
			Transport:    r.join(name),
			Storage:      recordedStorage{raft.NewMemoryStorage(), name, r},
			StateMachine: recordedMachine{name, r},
			Voters:       names,
			Seed:         1,
		})
		check(w, err)
		closeAtEnd(w, node.Close)
		nodes[name] = node
	}
	time.Sleep(5 * time.Second)
	check(w, nodes[leader].TransferLeadership(w.T().Context(), leader))
	time.Sleep(1050 * time.Millisecond) // between two heartbeats
	return nodes
}

func drawElection(w *sim.World) string {
	r := &recorder{world: w}
	nodes := startRaft(r, "a")
	r.begin()
	time.Sleep(raft.DefaultHeartbeat)
	r.note("a", red, "crashes")
	w.Crash("a")
	for _, name := range []string{"b", "c"} {
		go func() {
			for change := range nodes[name].Leaders(w.T().Context()) {
				if change.Leader == name {
					r.note(name, green, fmt.Sprintf("has 2 of 3 votes: leads term %d", change.Term))
				}
			}
		}()
	}
	time.Sleep(5 * time.Second)

	var events []event
	timedOut := map[string]bool{}
	for _, e := range r.recorded() {
		if !e.isMessage() {
			events = append(events, e)
			continue
		}
		// A node sends a pre-vote when its election timeout has passed.
		if firstRaftMessage(e.body).Kind == core.MsgPreVote && !e.lost && !timedOut[e.from] {
			timedOut[e.from] = true
			events = append(events, event{at: e.at, from: e.from, to: e.from, color: orange, text: "hears no heartbeat"})
		}
		events = append(events, e)
	}
	return sequence{
		title:      "When the leader is silent, a majority elects another",
		nodes:      []string{"a", "b", "c"},
		roles:      map[string]string{"a": " (leader)"},
		timeFormat: seconds,
		describe: func(e event) (string, color) {
			switch m := firstRaftMessage(e.body); {
			case m.Kind == core.MsgHeartbeat && !e.lost:
				return fmt.Sprintf("heartbeat of term %d", m.Term), blue
			case m.Kind == core.MsgVote && !e.lost:
				return fmt.Sprintf("vote for me in term %d", m.Term), orange
			case m.Kind == core.MsgVoteReply && m.Reject:
				return "no", red
			case m.Kind == core.MsgVoteReply:
				return "you have my vote", orange
			}
			return "", plain
		},
	}.draw(events)
}

func drawCommit(w *sim.World) string {
	r := &recorder{world: w}
	leader := startRaft(r, "b")["b"]
	w.Link("b", "c").Set(sim.Faults{Delay: sim.Constant(20 * time.Millisecond)})
	r.begin()
	r.note("b", plain, "a client proposes "+command)
	_, err := leader.Propose(w.T().Context(), []byte(command))
	check(w, err)
	r.note("b", green, "answers the client: done")
	index := leader.Status().Commit
	time.Sleep(time.Second)

	// The followers apply the command when a later message tells them that it is committed.
	events := slices.DeleteFunc(r.recorded(), func(e event) bool { return e.color == green && e.from != "b" })
	return sequence{
		title:      "A command is committed as soon as a majority has saved it",
		nodes:      []string{"a", "b", "c"},
		roles:      map[string]string{"b": " (leader)", "c": " (slow link)"},
		timeFormat: milliseconds,
		describe: func(e event) (string, color) {
			switch m := firstRaftMessage(e.body); {
			case e.lost: // on its way when the run ended
			case m.Kind == core.MsgAppend && bytes.Contains(e.body, []byte(command)):
				return "append " + command, blue
			case m.Kind == core.MsgAppendReply && !m.Reject && m.Index == index:
				return "saved", blue
			}
			return "", plain
		},
	}.draw(events)
}
