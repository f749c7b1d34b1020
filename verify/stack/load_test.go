package stack

import (
	"cmp"
	"context"
	"errors"
	"io"
	"math/rand/v2"
	"net/http"
	"net/url"
	"sync"
	"sync/atomic"
	"time"
)

// A request is what a caller asks of a farm.
type request struct{ method, path string }

const badPath = "/bad"

var (
	read    = request{http.MethodGet, "/"}
	write   = request{http.MethodPost, "/"} // is not safe to repeat
	badRead = request{http.MethodGet, badPath}
)

// A caller is the client of one process. It returns an error unless it gets the whole answer.
type caller func(request) error

// A recipe makes a caller.
type recipe func(*farm) caller

// send makes one request to a host.
func (r request) send(ctx context.Context, do func(*http.Request) (*http.Response, error), host string) error {
	sent := http.Request{Method: r.method, URL: &url.URL{Scheme: "http", Host: host, Path: r.path}, Header: http.Header{}}
	answer, err := do(sent.WithContext(ctx))
	if err != nil {
		return err
	}
	defer answer.Body.Close()
	if answer.StatusCode != http.StatusOK {
		return errors.New(http.StatusText(answer.StatusCode))
	}
	_, err = io.Copy(io.Discard, answer.Body)
	return err
}

func overHTTP(client *http.Client) caller {
	return func(r request) error { return r.send(context.Background(), client.Do, "hello.internal") }
}

// A tally counts the calls that began in one phase. It is complete after load.finish.
type tally struct{ calls, succeeded atomic.Int64 }

// add counts a call that has ended.
func (t *tally) add(err error) {
	t.calls.Add(1)
	if err == nil {
		t.succeeded.Add(1)
	}
}

func (t *tally) percent() float64 { return 100 * float64(t.succeeded.Load()) / float64(t.calls.Load()) }

// A load begins calls at random times, in random processes, whether or not earlier ones have ended.
// A quarter of them are writes.
type load struct {
	callers  []caller
	random   *rand.Rand
	idle     chan func()
	running  sync.WaitGroup
	recovery time.Duration
}

// A trial is one run of a situation.
type trial struct {
	connect          recipe
	servers, clients int
	seed             uint64
	recovery         time.Duration // from the end of the trouble to the calls that count as after it
}

func (tr trial) newLoad(f *farm) *load {
	f.random = rand.New(rand.NewPCG(tr.seed, 1))
	l := &load{random: rand.New(rand.NewPCG(tr.seed, 2)), idle: make(chan func()), recovery: cmp.Or(tr.recovery, 2*time.Second)}
	for range tr.clients {
		l.callers = append(l.callers, tr.connect(f))
	}
	return l
}

func (l *load) offer(perSecond float64, length time.Duration) *tally {
	counts := new(tally)
	for began := time.Now(); time.Since(began) < length; {
		l.beginAny(counts)
		time.Sleep(time.Duration(l.random.ExpFloat64() / perSecond * float64(time.Second)))
	}
	return counts
}

func (l *load) beginAny(counts *tally) {
	r := read
	if l.random.IntN(4) == 0 {
		r = write
	}
	send := l.callers[l.random.IntN(len(l.callers))]
	l.begin(func() { counts.add(send(r)) })
}

// begin reuses goroutines, because growing their stacks would take much of the time.
func (l *load) begin(job func()) {
	select {
	case l.idle <- job:
	default:
		l.running.Go(func() {
			job()
			for job := range l.idle {
				job()
			}
		})
	}
}

func (l *load) finish() {
	close(l.idle)
	l.running.Wait()
}

// settle ends the load, and returns the calls of the 10 s after the time for recovery.
func (l *load) settle(perSecond float64) *tally {
	defer l.finish()
	l.offer(perSecond, l.recovery)
	return l.offer(perSecond, 10*time.Second)
}
