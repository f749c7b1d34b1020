package raft_test

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"os"
	"path/filepath"
	"syscall"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"
	"golang.org/x/sync/errgroup"
	"google.golang.org/protobuf/proto"
)

const walFileSize = 64 << 20

// The kinds of records in a fileWAL.
const (
	entryRecord = iota + 1
	hardStateRecord
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// A fileWAL is the log of the column etcd: one write and one fdatasync for each Ready, and a CRC for each
// record. Nothing reads it again.
type fileWAL struct {
	dir        string
	file       *os.File
	end        int64 // of the records in file
	buffer     []byte
	full       []fullFile
	background errgroup.Group
}

type fullFile struct {
	path string
	next uint64 // the first index of the next file
}

func openWAL(dir string) (*fileWAL, error) {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return nil, err
	}
	w := &fileWAL{dir: dir}
	return w, w.begin(0)
}

// begin creates the file for the entries from an index on.
func (w *fileWAL) begin(first uint64) error {
	file, err := os.Create(filepath.Join(w.dir, fmt.Sprint("wal-", first)))
	if err != nil {
		return err
	}
	w.file, w.end = file, 0
	return errors.Join(syscall.Fallocate(int(file.Fd()), 0, 0, walFileSize), syncPath(w.dir))
}

func (w *fileWAL) addRecord(kind byte, term, index uint64, data []byte) {
	start := len(w.buffer)
	w.buffer = append(w.buffer, 0, 0, 0, 0, 0, 0, 0, 0, kind)
	w.buffer = binary.AppendUvarint(w.buffer, term)
	w.buffer = binary.AppendUvarint(w.buffer, index)
	w.buffer = append(w.buffer, data...)
	body := w.buffer[start+8:]
	binary.LittleEndian.PutUint32(w.buffer[start:], uint32(len(body)))
	binary.LittleEndian.PutUint32(w.buffer[start+4:], crc32.Checksum(body, castagnoli))
}

func (w *fileWAL) save(hard *pb.HardState, entries []*pb.Entry, sync bool) error {
	w.buffer = w.buffer[:0]
	for _, e := range entries {
		w.addRecord(entryRecord, e.GetTerm(), e.GetIndex(), e.Data)
	}
	if !raft.IsEmptyHardState(hard) {
		w.addRecord(hardStateRecord, hard.GetTerm(), hard.GetCommit(), binary.AppendUvarint(nil, hard.GetVote()))
	}
	if len(entries) > 0 && w.end+int64(len(w.buffer)) > walFileSize {
		next := entries[0].GetIndex()
		w.full = append(w.full, fullFile{w.file.Name(), next})
		if err := errors.Join(w.sync(), w.file.Close()); err != nil {
			return err
		}
		if err := w.begin(next); err != nil {
			return err
		}
	}
	if _, err := w.file.WriteAt(w.buffer, w.end); err != nil {
		return err
	}
	w.end += int64(len(w.buffer))
	if sync {
		return w.sync()
	}
	return nil
}

func (w *fileWAL) sync() error { return syscall.Fdatasync(int(w.file.Fd())) }

// compact saves a snapshot and deletes the files with entries up to an index, both in the background.
func (w *fileWAL) compact(snapshot *pb.Snapshot, index uint64) {
	var old []string
	for len(w.full) > 0 && w.full[0].next <= index+1 {
		old = append(old, w.full[0].path)
		w.full = w.full[1:]
	}
	w.background.Go(func() error {
		err := w.saveSnapshot(snapshot)
		for _, path := range old {
			err = errors.Join(err, os.Remove(path))
		}
		return err
	})
}

func (w *fileWAL) saveSnapshot(snapshot *pb.Snapshot) error {
	encoded, err := proto.Marshal(snapshot)
	if err != nil {
		return err
	}
	path := filepath.Join(w.dir, fmt.Sprint("snapshot-", snapshot.GetMetadata().GetIndex()))
	if err := os.WriteFile(path, encoded, 0o600); err != nil {
		return err
	}
	return errors.Join(syncPath(path), syncPath(w.dir))
}

func (w *fileWAL) close() error { return errors.Join(w.background.Wait(), w.file.Close()) }

func syncPath(path string) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	return errors.Join(f.Sync(), f.Close())
}
