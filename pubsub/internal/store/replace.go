package store

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"

	"github.com/parley-go/parley/internal/disk"
)

// Replace writes an intact file in place of the damaged one. First it makes a copy of that file,
// unless it is missing, and returns the path of the copy.
func (v *Salvage) Replace(fsys disk.FS) (kept string, err error) {
	dir := filepath.Dir(v.Path)
	if err := fsys.MakeDir(dir); err != nil {
		return "", err
	}
	kept, err = (&Store{config: Config{FS: fsys, Dir: dir}}).keepCopy(v.file.number)
	if err != nil {
		return "", err
	}
	return kept, writeAtomically(fsys, v.Path, v.encode(v.sealed))
}

func (s *Store) keepCopy(number uint64) (path string, err error) {
	data, err := s.readWholeFile(number)
	if errors.Is(err, fs.ErrNotExist) {
		return "", nil
	} else if err != nil {
		return "", err
	}
	names, err := s.config.FS.List(s.config.Dir)
	if err != nil {
		return "", err
	}
	for n := 1; ; n++ {
		path = fmt.Sprintf("%s.damaged-%d", s.path(number), n)
		if !slices.Contains(names, filepath.Base(path)) {
			return path, writeAtomically(s.config.FS, path, data)
		}
	}
}

func writeAtomically(fsys disk.FS, path string, data []byte) error {
	temporary := filepath.Join(filepath.Dir(path), "repair.tmp")
	if err := fsys.Remove(temporary); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	f, err := fsys.Create(temporary)
	if err != nil {
		return err
	}
	if _, err = f.WriteAt(data, 0); err == nil {
		err = f.Sync()
	}
	if err := errors.Join(err, f.Close()); err != nil {
		return errors.Join(err, fsys.Remove(temporary)) // the disk may be full
	}
	if err := fsys.Rename(temporary, path); err != nil {
		return err
	}
	return fsys.SyncDir(filepath.Dir(path))
}
