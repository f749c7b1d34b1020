package sim

import (
	"context"
	"net"
	"os"
	"os/exec"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// failing has tests that fail. TestFailureReport runs each in a process of its own.
var failing = map[string]func(t *testing.T){
	"assertion": func(t *testing.T) {
		Seeds(t, 5, func(t *testing.T, seed uint64) {
			Run(t, Config{Seed: seed}, func(w *World) {
				w.Join("a").Send("a", "s", nil)
				time.Sleep(time.Second)
				require.Less(w.T(), seed, uint64(3))
			})
		})
	},
	"alone": func(t *testing.T) {
		Run(t, Config{}, func(w *World) { w.T().Fatal("wrong") })
	},
	"stuck goroutine": func(t *testing.T) {
		Run(t, Config{}, func(w *World) {
			go func() { select {} }()
			w.T().Error("wrong")
		})
	},
	"limit": func(t *testing.T) {
		Run(t, Config{Limit: time.Minute}, func(w *World) {
			a, b := w.Join("a"), w.Join("b")
			b.Serve("s", func(ctx context.Context, _ string, _ []byte) ([]byte, error) { <-ctx.Done(); return nil, nil })
			a.Call(context.Background(), "b", "s", nil)
			w.Logf("the call has ended after %v", w.Elapsed())
		})
	},
	"limit ignored": func(t *testing.T) {
		Run(t, Config{Limit: time.Minute}, func(w *World) { time.Sleep(time.Hour) })
	},
	"standstill": func(t *testing.T) {
		Run(t, Config{Faults: Faults{Delay: Constant(0)}}, func(w *World) {
			w.maxEventsPerInstant = 1000
			for _, name := range []string{"a", "b"} {
				node := w.Join(name)
				node.Receive("s", func(from string, body []byte) { node.Send(from, "s", body) })
			}
			w.hostsByName["a"].transport.Send("b", "s", nil)
			time.Sleep(time.Second)
		})
	},
	"misuse": func(t *testing.T) {
		Run(t, Config{}, func(w *World) {
			w.Join("a")
			w.Join("a").Send("a", "s", nil)
			w.Join("")
			w.Join("b").Close()
			w.Crash("b")
			w.Pause("b")
			w.Restart("a", nil)
			w.Restart("c", nil)
			w.Link("a", "b").Set(Faults{Drop: 2})
			w.Partition([]string{"a"}, []string{"b", "a"})
		})
	},
	"unknown node": func(t *testing.T) {
		Run(t, Config{}, func(w *World) {
			w.Join("a")
			w.Partition([]string{"a"}, []string{"sevrer"})
			w.Cut("a", "srever")
			w.Link("late", "srv").Set(Faults{Drop: 1})
			w.Join("late")
			w.Crash("server")
		})
	},
	"one group": func(t *testing.T) {
		Run(t, Config{}, func(w *World) {
			w.Join("a")
			w.Partition([]string{"a"})
			w.T().Error("wrong")
		})
	},
	"real network": func(t *testing.T) {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		require.NoError(t, err)
		defer l.Close()
		Run(t, Config{}, func(*World) { readFromRealNetwork(l.Addr().String()) })
	},
	"real process": func(t *testing.T) {
		child := exec.Command(os.Args[0], "-test.run=^TestFailing$")
		child.Env = append(os.Environ(), "SIM_TEST_FAILING=read input")
		_, err := child.StdinPipe() // the child ends with this process
		require.NoError(t, err)
		Run(t, Config{}, func(*World) { child.Run() })
	},
	"read input": func(*testing.T) { os.Stdin.Read(make([]byte, 1)) },
	"real lock":  func(t *testing.T) { Run(t, Config{}, func(*World) { lockTwice() }) },
	"panic": func(t *testing.T) {
		Seeds(t, 5, func(t *testing.T, seed uint64) {
			Run(t, Config{Seed: seed}, func(w *World) {
				a := w.Join("a")
				a.Receive("s", func(string, []byte) {
					if seed == 4 {
						panic("on purpose")
					}
				})
				a.Send("a", "s", nil)
				time.Sleep(time.Second)
			})
		})
	},
	"no seeds": func(t *testing.T) { Seeds(t, 0, func(*testing.T, uint64) {}) },
	"config":   func(t *testing.T) { Run(t, Config{Queue: -1}, func(*World) {}) },
}

func readFromRealNetwork(address string) {
	if c, err := net.Dial("tcp", address); err == nil {
		c.Read(make([]byte, 1))
	}
}

func lockTwice() {
	var mu sync.Mutex
	mu.Lock()
	mu.Lock()
}

func TestFailing(t *testing.T) {
	f := failing[os.Getenv("SIM_TEST_FAILING")]
	if f == nil {
		t.Skip("fails on purpose, when TestFailureReport asks for it")
	}
	f(t)
}

func TestFailureReport(t *testing.T) {
	var cases sync.WaitGroup // some wait for seconds, and t.Parallel would run only a few at a time
	defer cases.Wait()
	for name, want := range map[string][]string{
		"assertion": {
			"--- FAIL: TestFailing/seed=3",
			"sim: the last events",
			"message  a->a send s #0",
			"sim: seed 3, hash ",
			"sim: seed 3 failed, after 2 passed",
			"SIM_SEED=3 SIM_SEEDS=1 go test github.com/parley-go/parley/transport/sim", "-count=1 -run '^TestFailing$/^seed=3$'",
		},
		"alone":           {"wrong", "sim: seed 1, hash ", "SIM_SEED=1 SIM_SEEDS=1 go test", "-run '^TestFailing$'"},
		"stuck goroutine": {"wrong", "sim: seed 1, hash ", "deadlock"},
		"limit":           {"taken 1m0s of virtual time, see Config.Limit", "the call has ended after 1m0s", "sim: seed 1, hash "},
		"limit ignored":   {"panic: sim: all nodes have crashed, and still the test has taken 2m0s", "see Config.Limit"},
		"standstill":      {"1000 events have happened at one instant", "sim: seed 1, hash "},
		"misuse": {
			`cannot join node "a"`, "a node name has 1 to 255 bytes", `cannot restart node "a"`, `cannot restart node "c"`,
			"Faults.Drop is 2: must be from 0 to 1", `node "a" is in two groups`,
			"cannot crash b: it is not running", "cannot pause b: it is not running",
		},
		"unknown node": {
			`the test has called "partition [a] [sevrer]", but no node "sevrer" has joined`,
			`"cut a srever", but no node "srever"`, `"set late srv drop=1`, `no node "srv"`, `cannot crash server: it is not running`,
		},
		"panic": {
			"a handler panicked with seed 4", "SIM_SEED=4 SIM_SEEDS=1 go test", "-run '^TestFailing$/^seed=4$'",
			"panic: on purpose", "sim.init.func", // the stack has the handler
		},
		"real network": {"panic: sim: for 5s the test has waited for something outside", "[IO wait", "sim.readFromRealNetwork"},
		"real process": {"panic: sim: for 5s the test has waited for something outside", "exec.(*Cmd).Run"},
		"real lock":    {"panic: sim: for 5s the test has waited for something outside", "[sync.Mutex.Lock", "sim.lockTwice"},
		"one group":    {"sim: partition [a] cuts no link"},
		"no seeds":     {"Seeds was called with n = 0: must be at least 1"},
		"config":       {"sim: invalid: Config.Queue is -1"},
	} {
		cases.Go(func() {
			t.Run(name, func(t *testing.T) {
				out := fail(t, name)
				for _, text := range want {
					require.Contains(t, out, text)
				}
			})
		})
	}
}

// The logged command repeats the failure, and runs no other seed.
func TestReplayRunsOneSeed(t *testing.T) {
	out := fail(t, "assertion", "SIM_SEED=3", "SIM_SEEDS=1")
	require.Contains(t, out, "seed=3")
	require.NotContains(t, out, "seed=1 ")
	require.NotContains(t, out, "seed=4")
	require.Contains(t, fail(t, "assertion", "SIM_SEED=9", "SIM_SEEDS=1"), "seed 9 failed, after 0 passed")
}

func TestInvalidSeedFromTheEnvironment(t *testing.T) {
	require.Contains(t, fail(t, "assertion", "SIM_SEED=x"), `the environment variable SIM_SEED is "x"`)
	require.Contains(t, fail(t, "assertion", "SIM_SEEDS=0"), `the environment variable SIM_SEEDS is "0"`)
	require.Contains(t, fail(t, "alone", "SIM_SEED=-1"), `the environment variable SIM_SEED is "-1"`)
}

// fail runs one of the failing tests in a new process and returns its output.
func fail(t *testing.T, name string, environment ...string) string {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	command := exec.CommandContext(ctx, os.Args[0], "-test.v", "-test.run=^TestFailing$")
	command.Env = append(append(os.Environ(), "SIM_TEST_FAILING="+name, "SIM_SEED=", "SIM_SEEDS="), environment...)
	out, err := command.CombinedOutput()
	require.Error(t, err, "it did not fail:\n%s", out)
	return string(out)
}

func TestSeedsRunsEach(t *testing.T) {
	t.Setenv("SIM_SEED", "7")
	t.Setenv("SIM_SEEDS", "")
	var seen []uint64
	Seeds(t, 4, func(t *testing.T, seed uint64) { seen = append(seen, seed) })
	require.Equal(t, []uint64{7, 8, 9, 10}, seen)
	t.Setenv("SIM_SEEDS", "2")
	seen = nil
	Seeds(t, 4, func(t *testing.T, seed uint64) { seen = append(seen, seed) })
	require.Equal(t, []uint64{7, 8}, seen)
}

func TestReplayCommandQuotesNames(t *testing.T) {
	command := replayCommand("TestX/it's_a+b/seed=7", 7)
	require.Contains(t, command, "SIM_SEED=7 SIM_SEEDS=1 go test")
	require.Contains(t, command, `-run '^TestX$/^it'\''s_a\+b$/^seed=7$'`)
}
