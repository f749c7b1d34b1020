//go:build linux

// Command pack converts the sparse image of an empty file system for the guest of verify/power,
// because an initramfs cannot hold sparse files. It prints the pages that are not zero, as a gob
// of []blocklog.Write.
//
//	pack <IMAGE >PACKED
package main

import (
	"bytes"
	"encoding/gob"
	"errors"
	"log"
	"os"

	"golang.org/x/sys/unix"

	"github.com/parley-go/parley/verify/power/internal/blocklog"
)

func main() {
	pages, err := usedPages(os.Stdin)
	if err != nil {
		log.Fatal(err)
	}
	if err := gob.NewEncoder(os.Stdout).Encode(pages); err != nil {
		log.Fatal(err)
	}
}

func usedPages(image *os.File) (pages []blocklog.Write, err error) {
	page := make([]byte, blocklog.PageSize)
	zeros := make([]byte, blocklog.PageSize)
	for offset := int64(0); ; offset += blocklog.PageSize {
		offset, err = image.Seek(offset, unix.SEEK_DATA)
		if errors.Is(err, unix.ENXIO) { // no data follows
			return pages, nil
		}
		if err != nil {
			return nil, err
		}
		if _, err := image.ReadAt(page, offset); err != nil {
			return nil, err
		}
		if !bytes.Equal(page, zeros) {
			pages = append(pages, blocklog.Write{Offset: offset, Data: bytes.Clone(page)})
		}
	}
}
