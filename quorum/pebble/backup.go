package pebble

import (
	"archive/tar"
	"errors"
	"io"
	"os"
	"path/filepath"
	"time"

	"github.com/cockroachdb/pebble/v2"
)

// backupsDir has hard links to the tables of the backups in progress. Open removes it.
const backupsDir = "backups.tmp"

// WriteTo writes a consistent copy of the directory to w as a tar archive, and returns its size.
// Writes pause while it copies the log. Then reads and writes go on, but the directory keeps the
// tables that they replace.
// To restore the copy, unpack it into an empty directory.
func (s *Storage) WriteTo(w io.Writer) (n int64, err error) {
	var temp string
	defer func() { _ = os.RemoveAll(temp) }() // or the next Open does

	s.commits.running.Lock() // a copy of a log that is being written can look damaged
	err = s.use(func() (err error) {
		if err := s.watched.checkDir(); err != nil {
			return err
		}
		parent := filepath.Join(s.dir, backupsDir)
		if err := os.MkdirAll(parent, 0o700); err != nil {
			return err
		}
		if temp, err = os.MkdirTemp(parent, ""); err != nil {
			return err
		}
		return s.db.Checkpoint(filepath.Join(temp, "copy"), pebble.WithFlushedWAL())
	})
	s.commits.running.Unlock()
	if err != nil {
		return 0, err
	}
	counted := &countingWriter{Writer: w}
	err = writeArchive(tar.NewWriter(counted), filepath.Join(temp, "copy"))
	return counted.n, err
}

func writeArchive(archive *tar.Writer, dir string) error {
	if err := archive.AddFS(os.DirFS(dir)); err != nil {
		return err
	}
	// The marker is last, so that Open refuses what a part of an archive has left.
	return errors.Join(archive.WriteHeader(&tar.Header{Name: markerFile, Mode: 0o600, ModTime: time.Now()}), archive.Close())
}

type countingWriter struct {
	io.Writer
	n int64
}

func (w *countingWriter) Write(p []byte) (int, error) {
	n, err := w.Writer.Write(p)
	w.n += int64(n)
	return n, err
}
