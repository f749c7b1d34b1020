package raft

import (
	"bufio"
	"fmt"
	"io"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/parley-go/parley/internal/jsonerror"
)

// Background work may be without progress for minBackgroundStall, and for a further second for each
// slowDiskRate bytes of the snapshot. A state machine may prepare all bytes before it writes the first
// one, and a Storage may sync them all at the end.
const (
	minBackgroundStall = time.Minute
	slowDiskRate       = 4 << 20
)

// A progressMeter measures how long background work has made no progress. The work adds to written,
// and replica.mu guards the other fields.
type progressMeter struct {
	written atomic.Int64

	running bool
	sampled int64         // the value of written at the time since
	since   time.Duration // the begin of the work, or the last sample that showed progress
}

func (p *progressMeter) begin(now time.Duration) {
	p.written.Store(0)
	p.running, p.sampled, p.since = true, 0, now
}

func (p *progressMeter) end() { p.running = false }

func (p *progressMeter) sample(now time.Duration) {
	if written := p.written.Load(); written != p.sampled {
		p.sampled, p.since = written, now
	}
}

// idleTime returns for how long running work has made no progress.
func (p *progressMeter) idleTime(now time.Duration) time.Duration {
	if !p.running || p.written.Load() != p.sampled {
		return 0
	}
	return now - p.since
}

// A meteredWriter counts the bytes for a progressMeter.
type meteredWriter struct {
	w     io.Writer
	meter *progressMeter
}

// Write divides a large slice, so that a slow disk shows progress.
func (m meteredWriter) Write(b []byte) (total int, err error) {
	for {
		piece := b[total:min(len(b), total+slowDiskRate)]
		n, err := m.w.Write(piece)
		m.meter.written.Add(int64(n))
		total += n
		if err != nil || n < len(piece) || total == len(b) {
			return total, err
		}
	}
}

// withBuffer gives a state machine a bufio.Writer, and flushes it. bufio.NewWriter and csv.NewWriter
// reuse such a writer, so a state machine that never calls Flush depends on this.
func withBuffer(write func(io.Writer) error) func(io.Writer) error {
	return func(w io.Writer) error {
		buffered := bufio.NewWriterSize(w, 64<<10)
		if err := write(buffered); err != nil {
			return err
		}
		return buffered.Flush()
	}
}

// backgroundProgress is about the work for which no entry waits, so that the watchdog misses it. A
// restore is not among it, because the watchdog samples that. replica.mu guards all fields.
type backgroundProgress struct {
	snapshot, fetch, checkpoint progressMeter

	warned bool // the last sample showed a stall
}

// sampleBackgroundWork takes a sample, and logs each stall once. The caller holds mu.
func (r *replica) sampleBackgroundWork(now time.Duration) {
	b := &r.background
	b.snapshot.sample(now)
	b.fetch.sample(now)
	err := r.backgroundStall(now)
	if err != nil && !b.warned {
		r.log.Add(slog.LevelWarn, "background work is stalled", slog.Any("error", err))
	}
	b.warned = err != nil
}

// backgroundStall returns an error if background work has made no progress for too long. The work
// goes on, because the node cannot interrupt the Storage or the StateMachine. The caller holds mu.
func (r *replica) backgroundStall(now time.Duration) error {
	b := &r.background
	var compacting time.Duration
	if r.saver.compaction.running {
		compacting = now - r.saver.compaction.began
	}
	size := max(r.machine.snapshotSize.Load(), b.snapshot.sampled, b.fetch.sampled)
	limit := max(minBackgroundStall, 2*openSnapshotTimeout*r.config.Election) + time.Duration(size/slowDiskRate)*time.Second
	for _, work := range [...]struct {
		what string
		idle time.Duration
	}{
		{"writing a snapshot", b.snapshot.idleTime(now)},
		{"copying a snapshot from the leader", b.fetch.idleTime(now)},
		{"the checkpoint of the state machine", b.checkpoint.idleTime(now)},
		{"compacting the log", compacting},
	} {
		if work.idle >= limit && r.checkRunning() == nil {
			return jsonerror.Wrap(fmt.Errorf("%s has made no progress for %v", work.what, work.idle.Round(time.Second)))
		}
	}
	return nil
}
