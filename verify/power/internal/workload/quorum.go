package workload

import (
	"bytes"
	"context"
	"fmt"
	"path/filepath"
	"strconv"

	"github.com/parley-go/parley/quorum"
	"github.com/parley-go/parley/quorum/bolt"
	"github.com/parley-go/parley/quorum/pebble"
)

const (
	recordKeys     = 23
	saveStateEvery = 5 // records
)

// A quorumDriver puts a record in each step. It overwrites its keys in turn.
type quorumDriver struct {
	openStorage func(dir string, opened *closers) (quorum.Storage, error)
	storage     quorum.Storage
	last        int // the number of the newest record, which is also the time of its version
}

func openBolt(dir string, opened *closers) (quorum.Storage, error) {
	path := filepath.Join(dir, "quorum.db")
	storage, err := bolt.Open(path, bolt.Config{})
	if err != nil {
		return nil, err
	}
	opened.add(storage)
	damaged, err := filepath.Glob(path + ".damaged-*")
	if len(damaged) > 0 {
		return nil, fmt.Errorf("%w: Open has rebuilt a damaged file", ErrWrong)
	}
	return storage, err
}

func openPebble(dir string, opened *closers) (quorum.Storage, error) {
	storage, err := pebble.Open(dir, pebble.Config{CacheBytes: 40 << 20})
	if err != nil {
		return nil, err
	}
	opened.add(storage)
	return storage, nil
}

func (d *quorumDriver) open(dir string, opened *closers) (err error) {
	d.storage, err = d.openStorage(dir, opened)
	return err
}

func (d *quorumDriver) check(_ context.Context, report Report) error {
	found := map[int]bool{}
	for entry, err := range d.storage.Scan() {
		if err != nil {
			return err
		}
		n := int(entry.Record.Version.Time)
		if entry.Key != recordKey(n) || !bytes.Equal(entry.Record.Value, value(n)) {
			return fmt.Errorf("%w: record %d with the key %q", ErrWrong, n, entry.Key)
		}
		found[n] = true
		d.last = max(d.last, n)
	}
	for n := d.last; n > max(d.last-recordKeys, 0); n-- {
		if !found[n] {
			return fmt.Errorf("%w: record %d of %d is missing", ErrWrong, n, d.last)
		}
	}
	state, err := d.storage.LoadState()
	if err != nil {
		return err
	}
	if !bytes.HasPrefix(noise, state) {
		return fmt.Errorf("%w: the state of the node", ErrWrong)
	}
	report("records", d.last)
	report("state", len(state))
	return nil
}

func (d *quorumDriver) step(_ context.Context, report Report) error {
	d.last++
	record := quorum.Record{Version: quorum.Version{Time: int64(d.last), Node: "a"}, Value: value(d.last)}
	if err := d.storage.Put(recordKey(d.last), record); err != nil {
		return err
	}
	report("records", d.last)
	if d.last%saveStateEvery != 0 {
		return nil
	}
	if err := d.storage.SaveState(noise[:d.last]); err != nil {
		return err
	}
	report("state", d.last)
	return nil
}

func recordKey(n int) string { return strconv.Itoa(n % recordKeys) }
