package kafka

import (
	"errors"
	"sync"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/parley-go/parley/pubsub"
)

// A Monitor shows the progress and the problems of one call of Consume at a time. Pass its Option
// to Consume. A Monitor is also a source for package metrics/prometheus.
// The zero value is ready to use. It is safe for concurrent use, and must not be copied.
type Monitor struct {
	mu           sync.Mutex
	topic, group string
	window       *window // nil unless Consume runs
	problems     *problems
}

var errNotRunning = errors.New("kafka: Consume is not running")

// Option returns the option that connects the monitor to a call of Consume. Consume returns
// pubsub.ErrInvalid if another call is using the monitor.
func (m *Monitor) Option() kgo.Opt { return monitorOption{kgo.WithHooks(), m} }

// A monitorOption means nothing to the client.
type monitorOption struct {
	kgo.Opt
	monitor *Monitor
}

// Subscription returns the topic and the group of the latest call of Consume, or empty names.
func (m *Monitor) Subscription() (topic, group string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.topic, m.group
}

// Status describes the partitions that this consumer has at present. It does not ask Kafka.
//
// Waiting counts offsets, so it includes gaps, and it can be 10 s old. Oldest is the fetched and
// unsettled record with the earliest time. DeadLetters is the number of records in the dead-letter
// topic, for the whole group, and can be 10 s old too. Dropped counts from when the consumer's
// client has started, and leaves out deleted records that waited behind another of their key.
// Consumers is 1 while it is a member of the group. WindowFull is also true if a partition has stopped.
func (m *Monitor) Status() pubsub.Status {
	window, problems := m.parts()
	if window == nil {
		return pubsub.Status{}
	}
	s := window.status()
	if problems.get(groupProblem) == nil {
		s.Consumers = 1
	}
	return s
}

// Err returns nil if the consumer is a member of its group, and nothing is known to hold it up.
// Otherwise the error has a line for each problem, causes first: an unreachable broker, failing
// commits or fetches, a transaction that stays open, dead letters that wait, handlers that all
// hang, or a stopped partition.
func (m *Monitor) Err() error {
	_, problems := m.parts()
	if problems == nil {
		return errNotRunning
	}
	return problems.err()
}

func (m *Monitor) parts() (*window, *problems) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.window, m.problems
}

// attach makes the monitor show a member, and reports false if it shows another one.
func (m *Monitor) attach(s settings, w *window, p *problems) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.window != nil && m.window != w {
		return false
	}
	m.topic, m.group, m.window, m.problems = s.topic, s.Name, w, p
	return true
}

func (m *Monitor) detach() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.window, m.problems = nil, nil
}

// monitors returns the monitors among the options.
func (s settings) monitors() (all []*Monitor) {
	for _, opt := range s.opts {
		if opt, ok := opt.(monitorOption); ok {
			all = append(all, opt.monitor)
		}
	}
	return all
}
