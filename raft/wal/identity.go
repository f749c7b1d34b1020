package wal

import (
	"encoding/binary"
	"errors"
	"hash/crc32"
	"math"
	"path/filepath"

	"github.com/parley-go/parley/internal/disk"
	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/raft/internal/decode"
)

// The identity has a file of its own, which is written once. Numbers are little-endian:
//
//	0    "parleyID"
//	8    uint32  version of the format: 1
//	12   uint64  id of the disk
//	20           name of the group, name of the node, each after its length as a uvarint
//	end  uint32  CRC-32C of all that
const (
	identityName    = "IDENTITY"
	identityMagic   = "parleyID"
	identityVersion = 1
)

// Identify returns the identity of the directory. The first call saves the given one, and
// syncs it.
func (l *Log) Identify(id raft.Identity) (raft.Identity, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	switch {
	case l.report.Identity != raft.Identity{} || id == raft.Identity{}:
		return l.report.Identity, nil
	case l.err != nil:
		return id, l.err
	}
	if err := l.writeIdentity(encodeIdentity(id)); err != nil {
		return id, l.fail(err)
	}
	l.reportMu.Lock()
	defer l.reportMu.Unlock()
	l.report.Identity = id
	return id, nil
}

// writeIdentity writes the file under a temporary name, so that it is never incomplete.
func (l *Log) writeIdentity(b []byte) error {
	temp := l.path(identityName + tempExt)
	f, err := l.fs.Create(temp)
	if err != nil {
		return err
	}
	_, err = f.WriteAt(b, 0)
	if err == nil {
		err = f.Sync()
	}
	if err := errors.Join(err, f.Close()); err != nil {
		return err
	}
	if err := l.fs.Rename(temp, l.path(identityName)); err != nil {
		return err
	}
	if err := l.fs.SyncDir(l.dir); err != nil {
		return err
	}
	disk.Track(l.fs, l.path(identityName))
	return nil
}

func encodeIdentity(id raft.Identity) []byte {
	b := binary.LittleEndian.AppendUint32([]byte(identityMagic), identityVersion)
	b = binary.LittleEndian.AppendUint64(b, id.Disk)
	for _, name := range []string{id.Group, id.Node} {
		b = binary.AppendUvarint(b, uint64(len(name)))
		b = append(b, name...)
	}
	return binary.LittleEndian.AppendUint32(b, crc32.Checksum(b, castagnoli))
}

// decodeIdentity decodes the contents of the file at a path.
func decodeIdentity(path string, b []byte) (id raft.Identity, err error) {
	n := len(b) - crcSize
	if n < len(identityMagic)+4 || string(b[:len(identityMagic)]) != identityMagic || crc32.Checksum(b[:n], castagnoli) != binary.LittleEndian.Uint32(b[n:]) {
		return id, &CorruptError{path, 0, "the checksum of the identity is wrong"}
	}
	if err := decode.CheckVersion(path, binary.LittleEndian.Uint32(b[len(identityMagic):]), identityVersion); err != nil {
		return id, err
	}
	r := decode.Reader{Rest: b[len(identityMagic)+4 : n]}
	id.Disk = r.Uint64()
	id.Group, id.Node = string(r.Bytes(math.MaxInt32)), string(r.Bytes(math.MaxInt32))
	if r.Err != nil || len(r.Rest) > 0 {
		return id, &CorruptError{path, 0, "the identity cannot be decoded, although its checksum is right"}
	}
	return id, nil
}

// readIdentity reads the identity, if there is one. If the file was removed, the node gets
// another one, and its group considers the disk replaced.
func (r *recovery) readIdentity() error {
	if !r.identified {
		return nil
	}
	b, err := r.readFile(identityName, nil)
	if err != nil {
		return err
	}
	r.report.Identity, err = decodeIdentity(filepath.Join(r.dir, identityName), b)
	return err
}
