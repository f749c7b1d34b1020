package lease

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/transport/sim"
)

const simSeeds = 4

var (
	processes = []string{"p", "q", "r"} // outside of the group
	names     = []string{"x", "y"}
)

// TestSimulation runs a group and processes that use two leases, while nodes crash, pause
// and lose their connections, the TTL changes, and all clocks run at different speeds. It checks that
// no two contexts of one lease are live at the same time, that tokens rise, and that a Guard
// refuses late writes. Then all faults end, and every process has to get every lease.
//
//	SIM_SEEDS=10000 go test ./raft/lease -run Simulation
func TestSimulation(t *testing.T) {
	var total history
	ran := 0
	sim.Seeds(t, simSeeds, func(t *testing.T, seed uint64) {
		faults := sim.Faults{Delay: sim.Exponential(time.Millisecond, 5*time.Millisecond), Drop: 0.01, Duplicate: 0.01, Reorder: 0.01}
		sim.Run(t, sim.Config{Seed: seed, Faults: faults}, func(s *sim.World) {
			h := runSimulation(s)
			total.grants += h.grants
			total.losses += h.losses
			total.fenced += h.fenced
			total.falls += h.falls
		})
		ran++
	})
	t.Logf("%d leases, %d of them lost, %d late writes refused, %d holders cut off while the TTL fell",
		total.grants, total.losses, total.fenced, total.falls)
	if ran >= simSeeds {
		require.NotZero(t, total.losses)
		require.NotZero(t, total.fenced)
		require.NotZero(t, total.falls)
	}
}

// A history checks what the processes see.
type history struct {
	t       *testing.T
	mu      sync.Mutex
	holders map[string]holder // the latest of each name
	guards  map[string]*Guard
	writes  map[string]Token // of the latest accepted write

	grants, losses, fenced, falls int
}

type holder struct {
	ctx   context.Context
	token Token
	node  string
}

func (h *history) granted(name string, next holder) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.grants++
	if last := h.holders[name]; last.ctx != nil {
		if last.ctx.Err() == nil {
			h.t.Errorf("invariant \"one holder\": token %d of %s was granted while token %d was live", next.token, name, last.token)
		}
		if last.token >= next.token {
			h.t.Errorf("invariant \"tokens rise\": token %d of %s was granted after token %d", next.token, name, last.token)
		}
	}
	h.holders[name] = next
}

func (h *history) write(name string, token Token) {
	h.mu.Lock()
	defer h.mu.Unlock()
	switch err := h.guards[name].Check(token); {
	case errors.Is(err, ErrFenced):
		h.fenced++
	case token < h.writes[name]:
		h.t.Errorf("invariant \"no late writes\": %s was written with token %d after token %d", name, token, h.writes[name])
	default:
		h.writes[name] = token
	}
}

func runSimulation(s *sim.World) *history {
	h := &history{t: s.T(), holders: map[string]holder{}, guards: map[string]*Guard{}, writes: map[string]Token{}}
	for _, name := range names {
		h.guards[name] = new(Guard)
	}
	w := newWorld(s)
	defer w.stopAll()
	w.diskDelay = testTTL / 50
	clocks := s.Rand("clocks")
	w.clock = func(now func() moment) func() moment {
		return clockAtSpeed([]float64{8.0 / 9, 1, 9.0 / 8}[clocks.IntN(3)], now)
	}
	if s.Rand("founder").IntN(4) == 0 {
		for _, t := range w.foundOldGroup() {
			w.start(t)
		}
	} else {
		for _, name := range group {
			w.start(s.Join(name))
		}
	}
	ctx, cancel := context.WithCancel(background)
	var users sync.WaitGroup
	boot := func(t *sim.Transport) {
		w.start(t)
		l := w.of(t.Local())
		random := s.Rand("user", t.Local(), fmt.Sprint(s.Elapsed()))
		users.Go(func() { h.use(ctx, l, random) })
	}
	for _, name := range processes {
		boot(s.Join(name))
	}
	changes := &ttlChanges{world: w, history: h, boot: boot, used: []time.Duration{testTTL}}
	w.injectFaults(boot, changes.step)
	cancel()
	users.Wait()

	for _, process := range processes {
		for _, name := range names {
			ctx, cancel := context.WithTimeout(background, 2*slices.Max(changes.used))
			if l, err := w.of(process).Acquire(ctx, name); err != nil {
				h.t.Errorf("invariant \"leases become free\": %s did not get %s: %v", process, name, err)
			} else {
				h.granted(name, holder{l.Context(), l.Token(), process})
				l.Release()
			}
			cancel()
		}
	}
	return h
}

// clockAtSpeed returns a clock that is faster or slower than now.
func clockAtSpeed(speed float64, now func() moment) func() moment {
	return func() moment {
		m := now()
		shown := time.Duration(speed * float64(m.monotonic))
		return moment{shown, m.wall.Add(shown - m.monotonic)}
	}
}

// use acquires leases and works under them, until ctx ends or the process crashes.
func (h *history) use(ctx context.Context, l *Leases, random *rand.Rand) {
	for ctx.Err() == nil {
		name := names[random.IntN(len(names))]
		limited, cancel := context.WithTimeout(ctx, time.Duration(random.Int64N(int64(3*testTTL))))
		var held *Lease
		var err error
		switch random.IntN(4) {
		case 0:
			held, err = l.TryAcquire(limited, name)
		case 1:
			err = l.Lead(limited, name, func(ctx context.Context, token Token) error {
				h.work(name, holder{ctx, token, l.node}, random)
				return nil
			})
		default:
			held, err = l.Acquire(limited, name)
		}
		if err == nil && held != nil {
			h.work(name, holder{held.Context(), held.Token(), l.node}, random)
			held.Release()
		}
		cancel()
		if errors.Is(err, ErrClosed) {
			return
		}
		time.Sleep(time.Duration(random.Int64N(int64(testTTL / 10))))
	}
}

// work writes under a lease. Sometimes it is paused after it has looked at its context.
func (h *history) work(name string, as holder, random *rand.Rand) {
	h.granted(name, as)
	for range random.IntN(10) {
		if as.ctx.Err() != nil {
			break
		}
		pause := testTTL / 10
		if random.IntN(10) == 0 {
			pause = 3 * testTTL
		}
		time.Sleep(time.Duration(random.Int64N(int64(pause))))
		h.write(name, as.token)
	}
	if errors.Is(context.Cause(as.ctx), ErrLost) {
		h.mu.Lock()
		h.losses++
		h.mu.Unlock()
	}
}

// injectFaults breaks the network and the nodes for some minutes. Then it repairs all of
// it.
func (w *world) injectFaults(boot func(t *sim.Transport), changeTTL func(*rand.Rand)) {
	random := w.Rand("faults")
	all := slices.Concat(group, processes)
	down, paused := "", ""
	repair := func() {
		if down != "" {
			start := boot
			if slices.Contains(group, down) {
				start = w.start
			}
			w.Restart(down, start)
		}
		if paused != "" {
			w.Resume(paused)
		}
		down, paused = "", ""
	}
	for range 50 {
		time.Sleep(time.Duration(random.Int64N(int64(testTTL))))
		a, b := all[random.IntN(len(all))], all[random.IntN(len(all))]
		switch random.IntN(10) {
		case 0, 1:
			random.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
			n := 1 + random.IntN(len(all)-1)
			w.Partition(all[:n], all[n:])
		case 2:
			if a != b {
				w.Cut(a, b)
			}
		case 3:
			repair()
			w.crash(a)
			down = a
		case 4:
			repair()
			w.Pause(a)
			paused = a
		case 5:
			if l := w.of(a); l != nil && l.Node() != nil {
				tryTransfer(l, group[random.IntN(len(group))])
			}
		case 6:
			w.Link(a, b).Set(sim.Faults{Delay: sim.Uniform(0, time.Duration(random.Int64N(int64(time.Second)))), Drop: 0.2 * random.Float64()})
		case 7:
			repair()
			w.Heal()
			changeTTL(random)
		default:
			repair()
			w.Heal()
		}
	}
	repair()
	w.Heal()
	for _, a := range all {
		for _, b := range all {
			w.Link(a, b).Set(sim.Faults{Delay: sim.Constant(time.Millisecond)})
		}
	}
}

// tryTransfer asks a node of the group to move the leadership. That may fail.
func tryTransfer(l *Leases, to string) {
	ctx, cancel := context.WithTimeout(background, time.Second)
	defer cancel()
	_ = l.Node().TransferLeadership(ctx, to)
}
