package server

import (
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"path/filepath"
	"sync"

	"github.com/parley-go/parley/internal/machine"
	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/raft/wal"
)

// groupLogs has the logs of the groups from StartGroup. It is safe for concurrent use.
type groupLogs struct {
	dir     string
	machine machine.Machine
	logger  *slog.Logger
	inUse   sync.WaitGroup

	mu       sync.Mutex
	groups   map[string]bool // whose logs are open
	stopping bool
	errs     []error // of the logs that were closed since then
}

// open opens the log of a group. closeLog may be called more than once.
func (l *groupLogs) open(group string, config wal.Config) (log *wal.Log, closeLog func(), err error) {
	if err := l.reserve(group); err != nil {
		return nil, nil, err
	}
	config.Machine = l.machine
	if machine.Simulated(l.machine) {
		config.SegmentSize = 0 // the default is small there
	}
	if log, err = wal.Open(filepath.Join(l.dir, group), config); err != nil {
		l.release(group, nil)
		return nil, nil, fmt.Errorf("server: group %q: %w", group, err)
	}
	closeOnce := machine.Once(l.machine, func() error {
		l.release(group, log.Close())
		return nil
	})
	return log, func() { _ = closeOnce() }, nil // release has the error
}

func (l *groupLogs) reserve(group string) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	switch {
	case l.stopping:
		return raft.ErrClosed
	case l.groups[group]:
		return fmt.Errorf("%w: the group %q has been started already; close its node first", ErrInvalid, group)
	}
	l.groups[group] = true
	l.inUse.Add(1)
	return nil
}

// release ends a reservation. The error of closing the log goes to Server.Close, or else to the logger.
func (l *groupLogs) release(group string, closeErr error) {
	defer l.inUse.Done()
	l.mu.Lock()
	delete(l.groups, group)
	stopping := l.stopping
	if closeErr != nil && stopping {
		l.errs = append(l.errs, fmt.Errorf("the log of %s: %w", group, closeErr))
	}
	l.mu.Unlock()
	if closeErr != nil && !stopping {
		l.logger.Warn("server: closing a log has failed", "group", group, "error", closeErr)
	}
}

// beginStop refuses further logs.
func (l *groupLogs) beginStop() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.stopping = true
}

// waitUntilClosed waits until the nodes have closed their logs. Call beginStop before.
func (l *groupLogs) waitUntilClosed() error {
	l.inUse.Wait()
	l.mu.Lock()
	defer l.mu.Unlock()
	return errors.Join(l.errs...)
}

// exists reports whether the disk may have a log of a group.
func (l *groupLogs) exists(group string) bool {
	if !isGroupName(group) {
		return false
	}
	files, err := machine.Of(l.machine).Disk.List(filepath.Join(l.dir, group))
	return len(files) > 0 || err != nil && !errors.Is(err, fs.ErrNotExist)
}
