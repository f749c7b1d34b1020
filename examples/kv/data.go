package main

import (
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"sync"

	"github.com/parley-go/parley/quorum/bolt"
)

// The files of -mode ap in the folder of -data.
const (
	quorumFile = "quorum.db"
	backupFile = "backup.db"
)

// checkDataMode returns an error if a folder has only the data of the other mode. The node
// would not see that data, and serve an empty database.
func checkDataMode(dir, mode string, log *slog.Logger) error {
	files, err := os.ReadDir(dir)
	if dir == "" || errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	has := map[string]bool{}
	for _, file := range files {
		switch ext := filepath.Ext(file.Name()); {
		case file.Name() == quorumFile:
			has[modeAP] = true
		case ext == ".wal" || ext == ".snap":
			has[modeCP] = true
		}
	}
	switch other := map[string]string{modeAP: modeCP, modeCP: modeAP}[mode]; {
	case has[other] && has[mode]: // release 2 allowed that
		log.Warn("-data also has the data of another mode, which this node does not serve", "folder", dir, "other", other)
	case has[other]:
		return fmt.Errorf("%s has the data of -mode %s, but the mode is %s: start with -mode %[2]s, or with another -data", dir, other, mode)
	}
	return err
}

// quorumData is the folder of a node with -mode ap.
type quorumData struct {
	dir      string
	file     *bolt.Storage
	backupMu sync.Mutex
}

func openQuorumData(dir string, restored bool) (*quorumData, error) {
	path := filepath.Join(dir, quorumFile)
	if _, err := os.Stat(path); restored && err != nil {
		return nil, fmt.Errorf("-restored needs the backup under the name %s: %w", quorumFile, err)
	}
	file, err := bolt.Open(path, bolt.Config{})
	if err != nil {
		return nil, err
	}
	return &quorumData{dir: dir, file: file}, nil
}

// close does nothing if d is nil.
func (d *quorumData) close() error {
	if d == nil {
		return nil
	}
	return d.file.Close()
}

// backup copies the data to backupFile. It never replaces an earlier backup, which may have
// keys that the node has lost since.
func (d *quorumData) backup() (path string, err error) {
	if !d.backupMu.TryLock() {
		return "", errors.New("another backup is running")
	}
	defer d.backupMu.Unlock()
	path = filepath.Join(d.dir, backupFile)
	if _, err := os.Lstat(path); err == nil {
		return "", fmt.Errorf("%s exists: move it away first", path)
	}
	temp, err := os.OpenFile(path+".tmp", os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return "", err
	}
	_, err = d.file.WriteTo(temp)
	if err := errors.Join(err, temp.Sync(), temp.Close()); err != nil {
		return "", errors.Join(err, os.Remove(temp.Name()))
	}
	return path, os.Rename(temp.Name(), path)
}
