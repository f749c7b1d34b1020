package server

import (
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"path/filepath"

	"github.com/parley-go/parley/internal/disk"
	"github.com/parley-go/parley/raft/wal"
)

// newDiskName is the name of the file of a newDiskMark. It is stored, so it must never change.
const newDiskName = "NEW_DISK"

// A newDiskMark is an empty file in the directory of the group "state". It says that the node may lack added
// groups that it once had. The log cannot say that, because it is empty only until the node has joined.
//
// For Server.StartGroup, a disk counts as new, also after a restart, until one of these disproves it:
//
//   - The directory "state" has data, also from raft.Restore, and has no file NEW_DISK.
//   - The disk has elected the first leader of the group "state", which has begun without a backup.
//   - The node has reached all members before StartGroup. That lasts beyond the process only when each group
//     that was started before has got its data, or is known to be new. It does not apply to a group
//     that was closed while it waited for its data on the new disk.
type newDiskMark struct {
	files  disk.FS
	dir    string
	logger *slog.Logger
}

// update sets the mark if the log is empty, and reports whether it is set. Call it before the node starts.
func (m newDiskMark) update(log wal.Report) (isSet bool, err error) {
	_, err = m.files.Stat(m.path())
	if errors.Is(err, fs.ErrNotExist) {
		if !isEmpty(log) {
			return false, nil
		}
		err = m.create()
	}
	if err != nil {
		return false, fmt.Errorf("the mark of a new disk: %w", err)
	}
	return true, nil
}

func isEmpty(log wal.Report) bool { return log.Last == 0 && log.Snapshot.Index == 0 }

func (m newDiskMark) create() error {
	file, err := m.files.Create(m.path())
	if err != nil {
		return err
	}
	return errors.Join(file.Close(), m.files.SyncDir(m.dir))
}

// remove only logs a failure. With a mark that stays, the next process waits for all members again.
func (m newDiskMark) remove() {
	err := m.files.Remove(m.path())
	if err == nil {
		err = m.files.SyncDir(m.dir)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		m.logger.Warn("server: removing the mark of a new disk has failed", "error", err)
	}
}

func (m newDiskMark) path() string { return filepath.Join(m.dir, newDiskName) }
