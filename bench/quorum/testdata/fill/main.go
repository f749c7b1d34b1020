// Command fill writes keys into a folder for kv -data, much faster than clients can:
//
//	fill ENGINE FOLDER KEYS
package main

import (
	"crypto/rand"
	"encoding/base64"
	"errors"
	"fmt"
	"log"
	"os"
	"path/filepath"
	"runtime/debug"
	"strconv"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/parley-go/parley/quorum"
	"github.com/parley-go/parley/quorum/bolt"
	"github.com/parley-go/parley/quorum/pebble"
)

type storage interface {
	quorum.Storage
	Close() error
}

func main() {
	debug.SetGCPercent(800)
	if err := fill(os.Args[1], os.Args[2], os.Args[3]); err != nil {
		log.Fatal(err)
	}
}

func fill(engine, dir, count string) error {
	keys, err := strconv.Atoi(count)
	if err != nil {
		return err
	}
	var s storage
	if engine == "pebble" {
		s, err = pebble.Open(filepath.Join(dir, "quorum.pebble"), pebble.Config{CacheBytes: 256 << 20})
	} else {
		s, err = bolt.Open(filepath.Join(dir, "quorum.db"), bolt.Config{})
	}
	if err != nil {
		return err
	}
	const writers = 1024
	var group errgroup.Group
	for first := range writers {
		group.Go(func() (err error) {
			for i := first; i < keys && err == nil; i += writers {
				err = s.Put(fmt.Sprintf("user:%016d", i), record())
			}
			return err
		})
	}
	return errors.Join(group.Wait(), s.Close())
}

// record returns an item of kv, which is a CBOR array of its value and two zeros.
func record() quorum.Record {
	var random [75]byte
	rand.Read(random[:])
	item := append(base64.StdEncoding.AppendEncode([]byte{0x83, 0x58, 100}, random[:]), 0, 0)
	return quorum.Record{Version: quorum.Version{Time: time.Now().UnixNano(), Node: "0", Nonce: 1}, Value: item}
}
