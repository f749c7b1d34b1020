package metrics

import (
	"context"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/parley-go/parley/internal/disk"
	"github.com/parley-go/parley/raft"
)

// durations are the histograms of the wrappers.
type durations struct {
	save, snapshot *prometheus.HistogramVec
	propose        *prometheus.HistogramVec
}

func newDurations() durations {
	histogram := func(name, help string, first float64, count int, labels ...string) *prometheus.HistogramVec {
		return prometheus.NewHistogramVec(prometheus.HistogramOpts{
			Name: "parley_raft_" + name + "_duration_seconds", Help: help, Buckets: prometheus.ExponentialBuckets(first, 2, count),
		}, append(labels, "name"))
	}
	return durations{
		save:     histogram("save", "How long the storage takes to save entries durably.", 0.000_25, 16),
		snapshot: histogram("snapshot", "How long it takes to write a snapshot.", 0.01, 16),
		propose:  histogram("propose", "How long commands take until they are committed and applied. The result is ok or error.", 0.000_5, 16, "result"),
	}
}

func (d *durations) Collect(metrics chan<- prometheus.Metric) {
	d.save.Collect(metrics)
	d.snapshot.Collect(metrics)
	d.propose.Collect(metrics)
}

func (d *durations) remove(name string) {
	for _, histograms := range []*prometheus.HistogramVec{d.save, d.snapshot, d.propose} {
		histograms.DeletePartialMatch(prometheus.Labels{"name": labelValue(name)})
	}
}

// Storage returns a raft.Storage that works like s, and measures how long it takes to save entries and
// snapshots. Use it in raft.Config.
func (c *Collector) Storage(name string, s raft.Storage) raft.Storage {
	name = labelValue(name)
	return &storage{Storage: s, save: c.durations.save.WithLabelValues(name), snapshot: c.durations.snapshot.WithLabelValues(name)}
}

type storage struct {
	raft.Storage
	save, snapshot prometheus.Observer
}

func (s *storage) Save(b raft.Batch) error {
	defer observe(s.save, time.Now())
	return s.Storage.Save(b)
}

// DiskSpace lets raft.Node.DiskSpace reach the wrapped storage.
func (s *storage) DiskSpace() (free, total uint64, err error) { return disk.SpaceUnder(s.Storage) }

func (s *storage) CreateSnapshot(info raft.SnapshotInfo) (raft.SnapshotWriter, error) {
	w, err := s.Storage.CreateSnapshot(info)
	if err != nil {
		return nil, err
	}
	return &snapshotWriter{w, s.snapshot, time.Now()}, nil
}

type snapshotWriter struct {
	raft.SnapshotWriter
	duration prometheus.Observer
	start    time.Time
}

func (w *snapshotWriter) Commit() error {
	defer observe(w.duration, w.start)
	return w.SnapshotWriter.Commit()
}

func observe(duration prometheus.Observer, start time.Time) {
	duration.Observe(time.Since(start).Seconds())
}

// A Proposer applies commands. *raft.Node, *raft.Session and *server.Server are Proposers.
type Proposer interface {
	// Propose applies a command, and returns the result of the state machine.
	Propose(ctx context.Context, command []byte) (result []byte, err error)
}

// Proposer returns a Proposer that works like p, and measures how long commands take.
func (c *Collector) Proposer(name string, p Proposer) Proposer {
	return &proposer{p, c.durations.propose.MustCurryWith(prometheus.Labels{"name": labelValue(name)})}
}

type proposer struct {
	next     Proposer
	duration prometheus.ObserverVec
}

func (p *proposer) Propose(ctx context.Context, command []byte) ([]byte, error) {
	start := time.Now()
	result, err := p.next.Propose(ctx, command)
	label := "ok"
	if err != nil {
		label = "error"
	}
	observe(p.duration.WithLabelValues(label), start)
	return result, err
}
