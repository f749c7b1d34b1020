package wal

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"

	"github.com/parley-go/parley/internal/disk"
	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/raft/internal/decode"
)

// A snapshot has a header, the contents in blocks, and a footer. Numbers are
// little-endian, and CRC is CRC-32C:
//
//	0    "parleySN"
//	8    uint32  version of the format: 2
//	12   uint32  length n of the description
//	16           description: the result of raft.SnapshotInfo.AppendBinary
//	16+n uint32  CRC of all that: h
//	...          blocks of 16384 bytes, the last one shorter, each followed by a uint32: the CRC of h (4 bytes), the number of the block from 0 (8 bytes), and its contents
//	end  uint64  length of the contents
//	     uint32  CRC of h, the number of blocks (8 bytes), and that length
//
// Each block has its own checksum, so that a reader can check any part. Without the
// footer, a snapshot is incomplete.
const (
	snapshotMagic      = "parleySN"
	snapshotVersion    = 2
	snapshotPrefixSize = 16
	snapshotFooterSize = 12
	blockSize          = 16 << 10
	crcSize            = 4
	// maxInfoSize is the largest size of the description: about 4,000 names of the
	// largest length.
	maxInfoSize = 1 << 20
)

// castagnoli is the table of CRC-32C.
var castagnoli = crc32.MakeTable(crc32.Castagnoli)

func appendInfo(b []byte, info raft.SnapshotInfo) ([]byte, error) {
	b = append(b, snapshotMagic...)
	b = binary.LittleEndian.AppendUint32(b, snapshotVersion)
	b = binary.LittleEndian.AppendUint32(b, 0)
	b, _ = info.AppendBinary(b) // the error is always nil
	n := len(b) - snapshotPrefixSize
	if n > maxInfoSize {
		return nil, fmt.Errorf("wal: a membership of %d bytes, the limit is %d", n, maxInfoSize)
	}
	binary.LittleEndian.PutUint32(b[12:], uint32(n))
	return binary.LittleEndian.AppendUint32(b, crc32.Checksum(b, castagnoli)), nil
}

// decodeInfo decodes the description in a snapshot of the given version.
func decodeInfo(b []byte, version uint32) (info raft.SnapshotInfo, err error) {
	if version == version1 {
		return decodeInfoVersion1(b)
	}
	if err := decode.CheckVersion("the snapshot", version, snapshotVersion); err != nil {
		return info, err
	}
	err = info.UnmarshalBinary(b)
	return info, err
}

// A snapshotLayout says where the contents of a snapshot are in its file.
type snapshotLayout struct {
	info       raft.SnapshotInfo
	headerSize int64  // size of the header
	headerCRC  uint32 // CRC of the header
	size       int64  // size of the contents
}

// blockOffset returns the offset of a block.
func (l *snapshotLayout) blockOffset(block int64) int64 {
	return l.headerSize + block*(blockSize+crcSize)
}

func (l *snapshotLayout) blocks() int64 { return (l.size + blockSize - 1) / blockSize }

// blockCRC returns the checksum of a block. The footer counts as the block after the last one.
func blockCRC(head uint32, block int64, data []byte) uint32 {
	var b [12]byte
	binary.LittleEndian.PutUint32(b[:], head)
	binary.LittleEndian.PutUint64(b[4:], uint64(block))
	return crc32.Update(crc32.Checksum(b[:], castagnoli), castagnoli, data)
}

// readLayout reads the header and the footer of a snapshot.
func readLayout(f disk.File, name string) (*snapshotLayout, error) {
	corrupt := func(offset int64, reason string) error { return &CorruptError{name, offset, reason} }
	length, err := f.Size()
	if err != nil {
		return nil, err
	}
	var prefix [snapshotPrefixSize]byte
	if length < snapshotPrefixSize+crcSize+snapshotFooterSize {
		return nil, corrupt(0, "the file is shorter than an empty snapshot")
	}
	if err := disk.ReadFull(f, prefix[:], 0); err != nil {
		return nil, err
	}
	n := int64(binary.LittleEndian.Uint32(prefix[12:]))
	if string(prefix[:8]) != snapshotMagic || n > maxInfoSize || snapshotPrefixSize+n+crcSize+snapshotFooterSize > length {
		return nil, corrupt(0, "this is not the header of a snapshot")
	}
	head := make([]byte, snapshotPrefixSize+n+crcSize)
	if err := disk.ReadFull(f, head, 0); err != nil {
		return nil, err
	}
	content, sum := head[:snapshotPrefixSize+n], binary.LittleEndian.Uint32(head[snapshotPrefixSize+n:])
	if crc32.Checksum(content, castagnoli) != sum {
		return nil, corrupt(0, "the checksum of the header is wrong")
	}
	info, err := decodeInfo(content[snapshotPrefixSize:], binary.LittleEndian.Uint32(prefix[8:]))
	switch {
	case errors.Is(err, raft.ErrVersion):
		return nil, fmt.Errorf("%s: %w", name, err)
	case err != nil:
		return nil, corrupt(0, "the description cannot be decoded, although its checksum is right")
	}
	var end [snapshotFooterSize]byte
	if err := disk.ReadFull(f, end[:], length-snapshotFooterSize); err != nil {
		return nil, err
	}
	size := binary.LittleEndian.Uint64(end[:])
	l := &snapshotLayout{info: info, headerSize: int64(len(head)), headerCRC: sum, size: int64(size)}
	if size > uint64(length) || l.blockOffset(0)+l.size+l.blocks()*crcSize+snapshotFooterSize != length ||
		blockCRC(sum, l.blocks(), end[:8]) != binary.LittleEndian.Uint32(end[8:]) {
		return nil, corrupt(length-snapshotFooterSize, "the end of the snapshot is wrong")
	}
	return l, nil
}

// readBlock reads a block into buffer, checks it, and returns its contents.
func (l *snapshotLayout) readBlock(f disk.File, name string, block int64, buffer []byte) ([]byte, error) {
	n := min(blockSize, l.size-block*blockSize)
	b := buffer[:n+crcSize]
	if err := disk.ReadFull(f, b, l.blockOffset(block)); err != nil {
		return nil, err
	}
	if blockCRC(l.headerCRC, block, b[:n]) != binary.LittleEndian.Uint32(b[n:]) {
		return nil, &CorruptError{name, l.blockOffset(block), "the checksum of the block is wrong"}
	}
	return b[:n], nil
}

// verify checks all blocks.
func (l *snapshotLayout) verify(f disk.File, name string) error {
	buffer := make([]byte, blockSize+crcSize)
	for block := range l.blocks() {
		if _, err := l.readBlock(f, name, block, buffer); err != nil {
			return err
		}
	}
	return nil
}
