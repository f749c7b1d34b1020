package table_test

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"net/http"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

const (
	writerCount = 8
	callTimeout = 30 * time.Second
)

// A load is steady writers behind a balancer. They repeat no call. Each write gives a user a new address, which has
// the number of that write.
type load struct {
	t        *testing.T
	replicas []*replica
	rows     int           // before the writers add any
	pause    time.Duration // of each writer, from one write to the next
	running  sync.RWMutex  // a check locks it to hold the writers

	mu           sync.Mutex
	writes       int
	acknowledged map[string]int // by key, the number of the last such write
	uncertain    map[int]bool   // these writes have failed, and may be applied at any time
	undone       [2]int         // a restore has undone the writes after the first number, up to the second
	outcomes     outcomes       // of the present phase
}

type outcomes struct {
	calls, failed int
	slowest       time.Duration
	firstFailure  error
}

var errNoReplica = errors.New("no node is in service")

func userKey(user int) string { return fmt.Sprintf("u%09d", user) }

// emailOf returns addresses whose order is not that of the keys.
func emailOf(user, write int) string {
	return fmt.Sprintf("%08x.%d@example.com", uint32(user)*2654435761, write)
}

func line(user, write int) string { return userKey(user) + " " + emailOf(user, write) + "\n" }

// fill adds the first rows, with the number 0.
func (l *load) fill() {
	const batch = 1000
	for from := 0; from < l.rows; from += batch {
		var lines strings.Builder
		for user := from; user < min(from+batch, l.rows); user++ {
			lines.WriteString(line(user, 0))
			l.acknowledged[userKey(user)] = 0
		}
		l.replicas[0].must("/put", lines.String())
	}
}

// start runs the writers until the test ends. Each has its own users, and adds one in every tenth write.
func (l *load) start() {
	var writers sync.WaitGroup
	l.t.Cleanup(writers.Wait)
	for writer := range writerCount {
		writers.Go(func() {
			users := l.rows / writerCount
			for tick := time.Tick(l.pause); l.t.Context().Err() == nil; <-tick {
				user := rand.IntN(users)
				if rand.IntN(10) == 0 {
					user = users
					users++
				}
				l.write(user*writerCount + writer)
			}
		})
	}
}

// write changes the address of a user, and then looks it up on any node, if that has the index.
func (l *load) write(user int) {
	l.running.RLock()
	defer l.running.RUnlock()
	l.mu.Lock()
	l.writes++
	number := l.writes
	l.mu.Unlock()

	err := l.call(func(ctx context.Context, r *replica) error {
		_, err := r.call(ctx, http.MethodPost, "/put", line(user, number))
		return err
	})
	l.mu.Lock()
	if err == nil {
		l.acknowledged[userKey(user)] = number
	} else if !errors.Is(err, errNoReplica) {
		l.uncertain[number] = true
	}
	l.mu.Unlock()
	if err != nil {
		return
	}

	if r := l.pick(); r != nil {
		defer r.calls.Done()
		if r.version.indexed {
			_ = l.callOn(r, func(ctx context.Context, r *replica) error { return l.find(ctx, r, user, number) }) // it is counted
		}
	}
}

func (l *load) find(ctx context.Context, r *replica, user, number int) error {
	found, err := r.call(ctx, http.MethodPost, "/find?"+emailOf(user, number), "")
	if err == nil && found != line(user, number) {
		l.t.Errorf("after the write of %q, the index of %s has %q", line(user, number), r.name, found)
	}
	return err
}

// pick returns a replica that is in service, or nil. The caller must call its calls.Done.
func (l *load) pick() *replica {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, i := range rand.Perm(len(l.replicas)) {
		if r := l.replicas[i]; r.inService {
			r.calls.Add(1)
			return r
		}
	}
	return nil
}

func (l *load) call(f func(context.Context, *replica) error) error {
	r := l.pick()
	if r == nil {
		return l.count(errNoReplica, 0)
	}
	defer r.calls.Done()
	return l.callOn(r, f)
}

func (l *load) callOn(r *replica, f func(context.Context, *replica) error) error {
	ctx, cancel := context.WithTimeout(l.t.Context(), callTimeout)
	defer cancel()
	began := time.Now()
	err := f(ctx, r)
	return l.count(err, time.Since(began))
}

// count returns err.
func (l *load) count(err error, took time.Duration) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.outcomes.calls++
	l.outcomes.slowest = max(l.outcomes.slowest, took)
	if err != nil {
		l.outcomes.failed++
	}
	if l.outcomes.firstFailure == nil {
		l.outcomes.firstFailure = err
	}
	return err
}

// admit waits until a replica is ready, and then sends it calls.
func (l *load) admit(r *replica) {
	eventually(l.t, r.probe)
	l.mu.Lock()
	defer l.mu.Unlock()
	r.inService = true
}

// drain sends a replica no more calls, and waits for those that it has.
func (l *load) drain(r *replica) {
	l.mu.Lock()
	r.inService = false
	l.mu.Unlock()
	r.calls.Wait()
}

// phase runs f, and logs its time and the calls meanwhile.
func (l *load) phase(name string, f func()) outcomes {
	began := time.Now()
	f()
	l.running.Lock() // each call counts for the phase in which it has begun
	defer l.running.Unlock()
	o := l.outcomes
	l.outcomes = outcomes{}

	loadAverages, err := os.ReadFile("/proc/loadavg")
	require.NoError(l.t, err)
	l.t.Logf("PHASE %-40s %6.1f s, %6d calls, %5d failed, the slowest took %5.2f s; load average %s",
		name, time.Since(began).Seconds(), o.calls, o.failed, o.slowest.Seconds(), strings.Fields(string(loadAverages))[0])
	if o.failed > 0 {
		l.t.Logf("PHASE   the first failure: %v", o.firstFailure)
	}
	return o
}

// harmless is a phase in which no call may fail.
func (l *load) harmless(name string, f func()) {
	require.NoError(l.t, l.phase(name, f).firstFailure, name)
}

// mark returns what has been acknowledged so far, and the number of the last write that has begun.
func (l *load) mark() (acknowledged map[string]int, writes int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return maps.Clone(l.acknowledged), l.writes
}

// rewind expects only the writes that were acknowledged when a backup began, and none that began after its end.
func (l *load) rewind(acknowledged map[string]int, lastInBackup int) {
	l.running.Lock()
	defer l.running.Unlock()
	l.acknowledged = acknowledged
	l.undone = [2]int{lastInBackup, l.writes}
}

// check holds the writers. It requires that each replica has all acknowledged writes, and that its index, if it
// declares one, has just its rows in the order of their addresses.
func (l *load) check() {
	l.running.Lock()
	defer l.running.Unlock()
	var indexes int
	for _, r := range l.replicas {
		lines := slices.Collect(strings.Lines(r.must("/rows", "")))
		l.checkRows(r, lines)
		if !r.version.indexed {
			continue
		}
		email := func(line string) string { return line[len(userKey(0)):] }
		slices.SortStableFunc(lines, func(a, b string) int { return strings.Compare(email(a), email(b)) })
		require.True(l.t, strings.Join(lines, "") == r.must("/index", ""), "the index of %s differs from its rows", r.name)
		indexes++
	}
	l.t.Logf("CHECK all nodes have the %d acknowledged rows, after %d writes; %d indexes equal their rows", len(l.acknowledged), l.writes, indexes)
}

func (l *load) checkRows(r *replica, lines []string) {
	var found int
	for _, text := range lines {
		key, rest, _ := strings.Cut(text, " ")
		_, rest, _ = strings.Cut(rest, ".")
		rest, _, _ = strings.Cut(rest, "@")
		number, err := strconv.Atoi(rest)
		require.NoError(l.t, err)

		least, isKnown := l.acknowledged[key]
		if isKnown {
			found++
		}
		if number < least && !l.uncertain[number] {
			l.t.Fatalf("%s has %q, and has lost the write %d", r.name, text, least)
		}
		if l.undone[0] < number && number <= l.undone[1] {
			l.t.Fatalf("%s has %q, which is not in the backup", r.name, text)
		}
	}
	require.Equal(l.t, len(l.acknowledged), found, "the acknowledged rows on %s", r.name)
}
