package server_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/server"
	"github.com/parley-go/parley/transport/sim"
)

// simulateEmpty calls f with three machines that have never run a server.
func simulateEmpty(t *testing.T, seed uint64, f func(s *site)) {
	sim.Run(t, sim.Config{Seed: seed}, func(w *sim.World) {
		s := &site{World: w, machines: map[string]*sim.Transport{}, servers: map[string]*server.Server{}}
		for _, name := range abc {
			s.machines[name] = w.Join(name)
		}
		w.SetDNS("nodes", abc...)
		defer s.stopAll()
		f(s)
	})
}

func TestEmptyVotersStartNoClusterWithoutInit(t *testing.T) {
	for name, fault := range map[string]func(s *site){
		"all disks are lost": func(s *site) { s.loseDisks(abcde...) },
		"the nodes with data are down": func(s *site) {
			s.crash("d")
			s.crash("e")
			s.loseDisks(abc...)
		},
		"Backup is still set": func(s *site) {
			s.backup = s.backUp(s.servers["a"].Node)
			s.loseDisks(abcde...)
		},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, 1, abc, abcde[3:], func(t *testing.T, s *site) {
				fault(s)
				time.Sleep(30 * time.Second)
				for _, name := range abc {
					for group := range s.servers[name].Host.Nodes() {
						require.Contains(t, group.Status().NoLeaderReason, "parley init /data", name)
					}
				}
			})
		})
	}
}

func TestFirstStartSurvivesRestartsWithoutVoters(t *testing.T) {
	for i := range 4 {
		after := time.Second + time.Duration(i)*300*time.Millisecond // around the first election
		t.Run(after.String(), func(t *testing.T) {
			simulateEmpty(t, uint64(i+1), func(s *site) {
				s.voters = abc
				for _, name := range abc {
					s.start(name)
				}
				time.Sleep(after)
				s.voters = nil
				for _, name := range abc[:2] {
					s.crash(name)
					s.start(name)
				}
				s.requireReady(abc...)
			})
		})
	}
}
