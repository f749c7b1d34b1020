package kv

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// A load writes and reads while a test injects faults, and checks every value that it
// reads. Each key has one writer, which writes 1, 2, 3 and so on. A read must return at
// least the highest value that was acknowledged or read before the read began, and at
// most the highest value that the writer has sent.
//
// A write without any reply may still take effect much later, because a paused server may
// have received the command, but not read it yet. After such a write, the writer replaces
// the key with a new one.
type load struct {
	t       *testing.T
	servers []*server
	current []atomic.Pointer[register] // those that the writers write to

	ctx    context.Context
	cancel context.CancelFunc
	wg     sync.WaitGroup

	writes, reads atomic.Int64 // successful ones
	failures      atomic.Int64 // failed writes and reads
	wrong         atomic.Int64 // wrong values and unexpected errors

	mu        sync.Mutex
	registers []*register // all, also the replaced ones; guarded by mu
}

// A register is one key and what the load knows about its value.
type register struct {
	key  string
	sent atomic.Int64 // the highest value that the writer has sent
	seen atomic.Int64 // the highest value that was acknowledged or read
}

// replaceRegister puts a new register at index i.
func (l *load) replaceRegister(i int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	r := &register{key: fmt.Sprint("register ", len(l.registers))}
	l.registers = append(l.registers, r)
	l.current[i].Store(r)
}

// raiseSeen sets seen to n, unless it is higher already.
func (r *register) raiseSeen(n int64) {
	for {
		old := r.seen.Load()
		if n <= old || r.seen.CompareAndSwap(old, n) {
			return
		}
	}
}

const (
	loadWriters = 6
	loadReaders = 6
	loadKeys    = 60
)

func startLoad(t *testing.T, c *cluster) *load {
	t.Helper()
	l := &load{t: t, servers: c.servers, current: make([]atomic.Pointer[register], loadKeys)}
	l.ctx, l.cancel = context.WithCancel(context.Background())
	for i := range loadKeys {
		l.replaceRegister(i)
	}
	for i := range loadWriters {
		l.wg.Go(func() { l.runWriter(i) })
	}
	for i := range loadReaders {
		l.wg.Go(func() { l.runReader(i) })
	}
	t.Cleanup(l.stop)
	return l
}

func (l *load) stop() {
	l.cancel()
	l.wg.Wait()
}

// runWriter writes to the registers n, n+loadWriters, n+2*loadWriters and so on, each time
// through a random server.
func (l *load) runWriter(n int) {
	random, c := rand.New(rand.NewPCG(1, uint64(n))), newClient(l.servers...)
	defer c.close()
	for i := n; l.ctx.Err() == nil; i = (i + loadWriters) % loadKeys {
		r := l.current[i].Load()
		value := r.sent.Add(1)
		_, err := c.do(c.randomServer(random), "SET", r.key, fmt.Sprint(value))
		if !l.failed(err) {
			r.raiseSeen(value)
			l.writes.Add(1)
		} else if _, replied := errors.AsType[replyError](err); !replied && !errors.Is(err, errNotSent) {
			l.replaceRegister(i)
		}
	}
}

func (l *load) runReader(n int) {
	random, c := rand.New(rand.NewPCG(2, uint64(n))), newClient(l.servers...)
	defer c.close()
	for l.ctx.Err() == nil {
		l.read(c, l.current[random.IntN(len(l.current))].Load(), c.randomServer(random))
	}
}

// waitReadable waits until a server returns the value of a register.
func (l *load) waitReadable(r *register, s *server) {
	l.t.Helper()
	c := newClient()
	defer c.close()
	require.Eventually(l.t, func() bool { return l.read(c, r, s) }, waitTimeout, 10*time.Millisecond)
}

// read reads a register from one server and checks the value. It reports false if the
// server returns an error or no reply.
func (l *load) read(c *client, r *register, s *server) bool {
	least := r.seen.Load()
	reply, err := c.do(s, "GET", r.key)
	if errors.Is(err, errNull) {
		reply, err = "0", nil
	}
	if l.failed(err) {
		return false
	}
	value, err := strconv.ParseInt(reply, 10, 64)
	if most := r.sent.Load(); err != nil || value < least || value > most {
		l.wrong.Add(1)
		l.t.Errorf("server %s returns %q for %s, it must be from %d to %d", s.name, reply, r.key, least, most)
	}
	r.raiseSeen(value)
	l.reads.Add(1)
	return true
}

// failed reports whether err is not nil, and counts it. The only error reply that a server
// may send is NOQUORUM.
func (l *load) failed(err error) bool {
	if err == nil {
		return false
	}
	l.failures.Add(1)
	if reply, ok := errors.AsType[replyError](err); ok && !strings.HasPrefix(string(reply), "NOQUORUM ") {
		l.wrong.Add(1)
		l.t.Errorf("unexpected error: %v", reply)
	}
	return true
}

// waitProgress waits until n more writes and n more reads have succeeded.
func (l *load) waitProgress(n int64) {
	l.t.Helper()
	writes, reads := l.writes.Load()+n, l.reads.Load()+n
	require.Eventually(l.t, func() bool { return l.writes.Load() >= writes && l.reads.Load() >= reads || l.wrong.Load() > 0 },
		waitTimeout, 5*time.Millisecond, "too few writes and reads succeed")
}

// stopAndCheck stops the load and reads every register once more from every server.
func (l *load) stopAndCheck() {
	l.t.Helper()
	l.stop()
	c := newClient()
	defer c.close()
	for _, r := range l.registers {
		for _, s := range l.servers {
			if !l.read(c, r, s) {
				l.waitReadable(r, s)
			}
		}
	}
	require.Zero(l.t, l.wrong.Load())
	l.t.Logf("%d writes, %d reads, %d failed", l.writes.Load(), l.reads.Load(), l.failures.Load())
}
