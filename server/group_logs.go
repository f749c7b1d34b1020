package server

import (
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"path/filepath"
	"slices"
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

// A groupLog is an open log. End it either with close or with groupLogs.discard.
type groupLog struct {
	*wal.Log
	close   func()   // may be called more than once
	created []string // the files after opening, if the directory had none before
}

// open opens the log of a group.
func (l *groupLogs) open(group string, config wal.Config) (log groupLog, err error) {
	if err := l.reserve(group); err != nil {
		return log, err
	}
	config.Machine = l.machine
	if machine.Simulated(l.machine) {
		config.SegmentSize = 0 // the default is small there
	}
	existed := l.exists(group)
	log.Log, err = wal.Open(filepath.Join(l.dir, group), config)
	if !existed && !errors.Is(err, wal.ErrLocked) {
		log.created, _ = l.list(group) // after an error, nothing is removed
	}
	if err != nil {
		l.release(group, l.remove(group, log.created))
		return log, fmt.Errorf("server: group %q: %w", group, err)
	}
	closeOnce := machine.Once(l.machine, func() error {
		l.release(group, log.Close())
		return nil
	})
	log.close = func() { _ = closeOnce() } // release has the error
	return log, nil
}

// discard closes a log whose node has not started. It removes a log that open has created, which would keep the
// group from beginning on other nodes. If a durable state machine is in use and files were added since then,
// all stay, because they may be its database, or the backup that it has restored.
func (l *groupLogs) discard(group string, log groupLog, durable bool) {
	closeErr := log.Close()
	files, err := l.list(group)
	if err == nil && len(log.created) > 0 && (!durable || slices.Equal(files, log.created)) {
		err = l.remove(group, files)
	}
	l.release(group, errors.Join(closeErr, err))
}

// remove removes the files of a new log. Its segment has the lowest name and goes last, so that wal.Open
// accepts what a crash leaves.
func (l *groupLogs) remove(group string, files []string) error {
	disk, dir := machine.Of(l.machine).Disk, filepath.Join(l.dir, group)
	for _, name := range slices.Backward(files) {
		if err := disk.Remove(filepath.Join(dir, name)); err != nil {
			return err
		}
		if err := disk.SyncDir(dir); err != nil {
			return err
		}
	}
	return nil
}

func (l *groupLogs) list(group string) ([]string, error) {
	return machine.Of(l.machine).Disk.List(filepath.Join(l.dir, group))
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
	files, err := l.list(group)
	return len(files) > 0 || err != nil && !errors.Is(err, fs.ErrNotExist)
}
