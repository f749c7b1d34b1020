package kafka

import (
	"cmp"
	"errors"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"
)

// A subject is something that can have a problem. Causes have a lower rank than their effects.
type subject struct {
	rank int
	id   int32 // of a broker or a partition
}

// The subjects of which a member has one.
var (
	topicsProblem    = subject{rank: 1}
	groupProblem     = subject{rank: 2}
	offsetsStuck     = subject{rank: 2, id: 1}
	commitProblem    = subject{rank: 3}
	leaderProblem    = subject{rank: 5}
	startProblem     = subject{rank: 5, id: 1}
	stallProblem     = subject{rank: 5, id: 2}
	lettersProblem   = subject{rank: 6}
	lettersStuck     = subject{rank: 7}
	handlersStuck    = subject{rank: 8}
	partitionStopped = subject{rank: 9}
)

func brokerProblem(id int32) subject { return subject{rank: 0, id: id} }

func fetchProblem(id int32) subject { return subject{rank: 4, id: id} }

// brokerProblemLasts is how long a failed connection counts. The client tries again sooner if it
// needs the broker, and never tries again if the broker has left the cluster.
const brokerProblemLasts = 30 * time.Second

var errNotJoined = errors.New("the consumer has not joined its group yet")

// problems has what holds a member up at present. It logs when each problem begins and ends.
type problems struct {
	logger *slog.Logger

	mu      sync.Mutex
	current map[subject]problem
}

type problem struct {
	err  error
	seen time.Time
}

func newProblems(logger *slog.Logger) *problems {
	return &problems{logger: logger, current: map[subject]problem{groupProblem: {err: errNotJoined}}}
}

// set replaces the problem of a subject. nil ends it.
func (p *problems) set(about subject, err error) {
	p.mu.Lock()
	before := p.current[about].err
	if err == nil {
		delete(p.current, about)
	} else {
		p.current[about] = problem{err, time.Now()}
	}
	p.mu.Unlock()
	wasLogged := before != nil && !errors.Is(before, errNotJoined)
	switch {
	case err != nil && !wasLogged:
		p.logger.Warn("kafka: the consumer is held up", "error", err)
	case err == nil && wasLogged:
		p.logger.Info("kafka: a problem has ended", "problem", before)
	}
}

func (p *problems) get(about subject) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.current[about].err
}

// lastSeen returns when the problem of a subject was last set, or the zero time.
func (p *problems) lastSeen(about subject) time.Time {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.current[about].seen
}

// expire forgets the brokers to which the client no longer tries to connect.
func (p *problems) expire() {
	p.mu.Lock()
	defer p.mu.Unlock()
	maps.DeleteFunc(p.current, func(about subject, current problem) bool {
		return about == brokerProblem(about.id) && time.Since(current.seen) > brokerProblemLasts
	})
}

// list returns the problems, causes first.
func (p *problems) list() (errs []error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	byRank := func(a, b subject) int { return cmp.Or(cmp.Compare(a.rank, b.rank), cmp.Compare(a.id, b.id)) }
	for _, about := range slices.SortedFunc(maps.Keys(p.current), byRank) {
		errs = append(errs, p.current[about].err)
	}
	return errs
}

func (p *problems) err() error { return errors.Join(p.list()...) }
