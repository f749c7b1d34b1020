package server_test

import (
	"bytes"
	"flag"
	"log/slog"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/internal/firststart"
	"github.com/parley-go/parley/internal/machine"
	"github.com/parley-go/parley/internal/ops/diagnose"
	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/server"
	"github.com/parley-go/parley/transport/sim"
)

// simulateEmpty calls f with three machines that have never run a server.
func simulateEmpty(t *testing.T, seed uint64, f func(t *testing.T, s *site)) {
	sim.Run(t, sim.Config{Seed: seed}, func(w *sim.World) {
		s := &site{World: w, voters: abc, machines: map[string]*sim.Transport{}, servers: map[string]*server.Server{}}
		for _, name := range abc {
			s.machines[name] = w.Join(name)
		}
		w.SetDNS("nodes", abc...)
		defer s.stopAll()
		f(w.T(), s)
	})
}

func (s *site) startAll(names ...string) {
	for _, name := range names {
		s.start(name)
	}
}

// runInit does what "parley init" does on the machine of a node.
func (s *site) runInit(name string) error {
	return firststart.Request(s.T().Context(), machine.Of(s.machines[name]).Disk, "/data")
}

// requireNoCluster requires that no group begins on these nodes, for a reason that matches a pattern.
func (s *site) requireNoCluster(reason string, names ...string) {
	s.T().Helper()
	time.Sleep(12 * time.Second)
	for _, name := range names {
		for group := range s.servers[name].Host.Nodes() {
			require.Empty(s.T(), group.Status().Leader, name)
			require.Regexp(s.T(), reason, group.Status().NoLeaderReason, name)
		}
	}
}

const adviceToInit = "parley init /data"

func TestVotersWithoutDataStartNoCluster(t *testing.T) {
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
			simulate(t, 1, abc, abcde[3:], func(_ *testing.T, s *site) {
				fault(s)
				s.requireNoCluster("mount its volumes.*"+adviceToInit, abc...)
			})
		})
	}
}

func TestWaitingNodeNamesTheCauseAndTheCommand(t *testing.T) {
	simulateEmpty(t, 1, func(t *testing.T, s *site) {
		var logged bytes.Buffer
		s.logger = slog.New(slog.NewTextHandler(&logged, nil))
		s.startAll(abc...)
		_, err := s.servers["a"].Propose(s.within(3*time.Second), nil)
		status := s.requireFirstProblem("a", diagnose.NoLeader)
		s.stopAll()
		for _, text := range []string{err.Error(), status, logged.String()} {
			require.Regexp(t, "this node is empty.*mount its volumes.*parley init /data.*-init-cluster /data.*test calls Server.StartNewCluster", text)
		}
	})
}

func TestRequestOnOneVoterStartsTheCluster(t *testing.T) {
	sim.Seeds(t, 1, func(t *testing.T, seed uint64) {
		simulateEmpty(t, seed, func(t *testing.T, s *site) {
			s.start("b")
			require.NoError(t, s.runInit("b"))
			require.NoError(t, s.runInit("b"), "a repeated command")
			s.start("a")
			s.requireNoCluster("the first leader needs 3 of 3", "b")
			s.start("c")
			s.requireReady(abc...)
		})
	})
}

func TestNeedlessRequestIsRefusedWithItsCause(t *testing.T) {
	simulateEmpty(t, 1, func(t *testing.T, s *site) {
		requireRefusal := func(name, cause string) {
			began := time.Now()
			require.ErrorContains(t, s.runInit(name), cause)
			require.Less(t, time.Since(began), time.Second)
			require.ErrorContains(t, s.servers[name].StartNewCluster(), cause)
		}
		s.voters = abc[:1]
		s.startAll("a", "b")
		requireRefusal("b", "not one of the first voters")
		s.startNewCluster("a")
		s.requireReady("a")
		time.Sleep(5 * time.Second)
		requireRefusal("a", "has data already")
		requireRefusal("b", "has data already")
		require.NoError(t, s.servers["a"].Close())
		require.ErrorIs(t, s.servers["a"].StartNewCluster(), raft.ErrClosed)
	})
}

func TestPermissionEndsWithTheProcess(t *testing.T) {
	for name, ask := range map[string]func(s *site){
		"accepted request": func(s *site) {
			s.start("a")
			require.NoError(s.T(), s.runInit("a"))
			s.crash("a")
		},
		"request of a killed command": func(s *site) {
			files := machine.Of(s.machines["a"]).Disk
			require.NoError(s.T(), files.MakeDir("/data"))
			request, err := files.Create("/data/.init")
			require.NoError(s.T(), err)
			require.NoError(s.T(), request.Close())
		},
		"command before the start": func(s *site) {
			s.start("a")
			s.crash("a")
			s.machines["a"] = s.Restart("a", nil)
			require.ErrorContains(s.T(), s.runInit("a"), "no server has answered")
		},
	} {
		t.Run(name, func(t *testing.T) {
			simulateEmpty(t, 1, func(t *testing.T, s *site) {
				ask(s)
				s.startAll(abc...)
				s.requireNoCluster(adviceToInit, abc...)
				require.NoError(t, s.runInit("a"))
				s.requireReady(abc...)
			})
		})
	}
}

// A hurried program asks at each start, before it has seen any other node.
func TestPermissionEndsWhenANodeWithDataAppears(t *testing.T) {
	sim.Seeds(t, 1, func(t *testing.T, seed uint64) {
		simulate(t, seed, abc, abcde[3:], func(t *testing.T, s *site) {
			for _, name := range abc {
				s.crash(name)
				s.Wipe(name)
			}
			s.start("a")
			s.startNewCluster("a")
			s.requireNoCluster(`the nodes \["d" "e"\] have data`, "a")
			s.startAll("b", "c")
			s.requireNoCluster(`the nodes \["d" "e"\] have data`, abc...)
			require.NotContains(t, s.servers["a"].Node.Status().NoLeaderReason, "init")
			require.ErrorContains(t, s.runInit("b"), "has data already")

			require.NoError(t, s.servers["d"].Close())
			require.NoError(t, s.servers["e"].Close())
			s.requireNoCluster(adviceToInit, abc...)
		})
	})
}

// Its saved commit index may be 0, and it finds no leader that would raise it.
func TestRestartedNodeAnnouncesItsDataWithoutALeader(t *testing.T) {
	simulateEmpty(t, 1, func(t *testing.T, s *site) {
		s.startAll(abc...)
		s.startNewCluster("a")
		for s.servers["a"].Node.Status().Role != raft.Leader {
			time.Sleep(100 * time.Microsecond)
		}
		s.SetDisk("a", sim.DiskFaults{Stalled: true})
		s.SetDisk("b", sim.DiskFaults{Stalled: true}) // so only c saves the first entry
		time.Sleep(100 * time.Millisecond)
		for _, name := range abc {
			s.crash(name)
		}
		s.Wipe("a")
		s.SetDisk("a", sim.DiskFaults{})
		s.startAll("a", "c")
		time.Sleep(10 * time.Second)
		require.Zero(t, s.servers["c"].Node.Status().Commit)
		require.Contains(t, s.servers["a"].Node.Status().NoLeaderReason, `the nodes ["c"] have data`)
	})
}

// A crash can come between the first leaders of the two groups.
func TestRequestStartsTheGroupThatIsStillMissing(t *testing.T) {
	for _, missing := range []string{"state", "lease"} {
		t.Run(missing, func(t *testing.T) {
			simulate(t, 1, abc, nil, func(t *testing.T, s *site) {
				for _, name := range abc {
					s.crash(name)
					s.machines[name] = s.Restart(name, nil)
					s.emptyGroups(name, missing)
				}
				s.startAll(abc...)
				time.Sleep(12 * time.Second)
				node := map[string]*raft.Node{"state": s.servers["b"].Node, "lease": s.servers["b"].Leases.Node()}[missing]
				require.Regexp(t, `sees none of "`+missing+`".*interrupted first start.*`+adviceToInit, node.Status().NoLeaderReason)
				require.NoError(t, s.runInit("b"))
				s.requireReady(abc...)
			})
		})
	}
}

func TestFirstStartSurvivesRestartsOfTheOtherVoters(t *testing.T) {
	for i := range 4 {
		after := time.Second + time.Duration(i)*300*time.Millisecond // around the first election
		t.Run(after.String(), func(t *testing.T) {
			simulateEmpty(t, uint64(i+1), func(_ *testing.T, s *site) {
				s.startAll(abc...)
				s.startNewCluster("c")
				time.Sleep(after)
				for _, name := range abc[:2] {
					s.crash(name)
					s.start(name)
				}
				s.requireReady(abc...)
			})
		})
	}
}

// startWithoutSeeds starts a node as a single server.
func (s *site) startWithoutSeeds(name string) error {
	if s.machines[name] == nil {
		s.machines[name] = s.Restart(name, nil)
	}
	started, err := server.Start(server.Config{
		Cluster: "test", Name: name, Voters: []string{name}, Dir: "/data", Plaintext: true,
		Raft: raft.Config{StateMachine: &counter{}}, Logger: slog.New(slog.DiscardHandler), Machine: s.machines[name],
	})
	if err == nil {
		s.servers[name] = started
	}
	return err
}

func TestServerWithoutSeedsNeedsNoRequestAndStaysAlone(t *testing.T) {
	simulateEmpty(t, 1, func(t *testing.T, s *site) {
		s.voters = abc[:1]
		require.NoError(t, s.startWithoutSeeds("a"))
		require.Equal(t, "1", s.count(s.servers["a"].Node, 5*time.Second))
		s.start("b")
		s.requireReady("a")
		time.Sleep(5 * time.Second)
		for group := range s.servers["a"].Host.Nodes() {
			for _, err := range []error{
				group.AddVoter(s.within(time.Minute), "b"),
				group.AddLearner(s.within(time.Minute), "b"),
				group.Reconfigure(s.within(time.Minute), raft.Membership{Voters: []string{"b"}}),
			} {
				require.ErrorIs(t, err, raft.ErrMembership)
				require.ErrorContains(t, err, "flag -seeds")
			}
		}

		s.crash("a")
		s.start("a")
		require.NoError(t, s.servers["a"].Node.AddVoter(s.within(time.Minute), "b"))
		require.Equal(t, "2", s.count(s.servers["b"].Node, time.Minute))
	})
}

func TestServerWithOtherMembersNeedsSeeds(t *testing.T) {
	for _, grown := range []string{"state", "lease"} {
		t.Run(grown, func(t *testing.T) {
			simulate(t, 1, abc[:1], nil, func(t *testing.T, s *site) {
				s.machines["b"] = s.Join("b")
				s.start("b")
				node := map[string]*raft.Node{"state": s.servers["a"].Node, "lease": s.servers["a"].Leases.Node()}[grown]
				require.NoError(t, node.AddLearner(s.within(time.Minute), "b"))
				s.crash("a")
				err := s.startWithoutSeeds("a")
				require.ErrorIs(t, err, server.ErrInvalid)
				require.ErrorContains(t, err, `the group "`+grown+`" has the members ["b"]`)
				s.start("a")
				require.Equal(t, "2", s.count(s.servers["a"].Node, time.Minute))
			})
		})
	}
}

// With this variable, TestFlagAsksTheServerAndExits is a service that gets only as far as its flags.
const initClusterVariable = "PARLEY_TEST_INIT_CLUSTER"

func TestFlagAsksTheServerAndExits(t *testing.T) {
	if argument := os.Getenv(initClusterVariable); argument != "" {
		flags := flag.NewFlagSet("service", flag.ContinueOnError)
		new(server.Config).RegisterFlags(flags)
		t.Fatal("the flag has not ended the process:", flags.Parse([]string{argument}))
	}
	run := func(dir string) (output string, status int) {
		command := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^"+t.Name()+"$")
		command.Env = append(os.Environ(), initClusterVariable+"=-init-cluster="+dir)
		printed, _ := command.CombinedOutput() // the status has the error
		return strings.TrimSpace(string(printed)), command.ProcessState.ExitCode()
	}
	output, status := run("")
	require.Equal(t, 1, status)
	require.Regexp(t, "^-init-cluster: .*-dir of a running voter$", output)

	listener, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	config := configure(t, "-name", "a", "-voters", "a", "-plaintext", "-seeds", listener.Addr().String())
	config.Listener = listener
	s, err := server.Start(config)
	require.NoError(t, err)
	defer s.Close()
	output, status = run(config.Dir)
	require.Zero(t, status, output)
	require.Contains(t, output, firststart.Success)
	require.NoFileExists(t, filepath.Join(config.Dir, string(firststart.Accepted)))
}
