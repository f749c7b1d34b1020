// Package workload writes a fixed series of steps to each of Parley's stores. Because the series is
// fixed, a workload can check a recovered store without a record of its own, and then continue.
package workload

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/parley-go/parley/pubsub"
	"github.com/parley-go/parley/raft/wal"
)

// ErrWrong says that a store reports damage, or has contents that the steps cannot have left.
var ErrWrong = errors.New("wrong contents")

// timeout limits the opening of a store, and each step.
const timeout = 2 * time.Minute

// A Report receives how far a store is, such as the number of its messages: when the store is opened,
// and after each acknowledged write. No later crash may leave the counter below that value. The
// exception is a counter whose name comes from [blocklog.Unsynced].
type Report func(counter string, value int)

// A Workload is a store with its settings and its steps.
type Workload struct {
	Name      string
	newDriver func() driver
}

// The workloads. WAL and Log have small files, so that a few steps begin, reuse and delete files.
var (
	WAL        = Workload{"wal", func() driver { return &walDriver{config: wal.Config{SegmentSize: 16 << 10}} }}
	DefaultWAL = Workload{"wal-defaults", func() driver { return &walDriver{} }}
	Log        = Workload{"log", func() driver { return &logDriver{config: pubsub.LogConfig{SegmentSize: 16 << 10, MaxBytes: 64 << 10}} }}
	DefaultLog = Workload{"log-defaults", func() driver { return &logDriver{} }}
	DelayedLog = Workload{"log-delayed", newDelayedLogDriver}
	TenantLog  = Workload{"log-tenants", newTenantLogDriver}
	FullLog    = Workload{"log-full", newFullLogDriver} // fills the file system of its directory
	Bolt       = Workload{"bolt", func() driver { return &quorumDriver{openStorage: openBolt} }}
	Pebble     = Workload{"pebble", func() driver { return &quorumDriver{openStorage: openPebble} }}
	Replicate  = Workload{"replicate", func() driver { return &replicateDriver{} }}
	PBFT       = Workload{"pbft", func() driver { return &consensusDriver{start: startPBFT} }}
	Server     = Workload{"server", func() driver { return &consensusDriver{start: startServer} }}
)

// A driver calls one kind of store.
type driver interface {
	// open adds all that it opens to opened, even if it fails later.
	open(dir string, opened *closers) error
	// check compares the contents with the series, and finds out which step is next.
	check(ctx context.Context, report Report) error
	step(ctx context.Context, report Report) error
}

type closers []io.Closer

func (c *closers) add(part io.Closer) { *c = append(*c, part) }

// A Store is an open workload. It is not safe for concurrent use.
type Store struct {
	driver driver
	report Report
	opened closers
}

// Open opens or creates the store in dir, checks its contents, and reports its counters.
func (w Workload) Open(dir string, report Report) (*Store, error) {
	s := &Store{driver: w.newDriver(), report: report}
	if err := s.driver.open(dir, &s.opened); err != nil {
		return nil, errors.Join(fmt.Errorf("opening the store: %w", err), s.Close())
	}
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	if err := s.driver.check(ctx, report); err != nil {
		return nil, errors.Join(fmt.Errorf("reading the store: %w", err), s.Close())
	}
	return s, nil
}

// Step does the next step of the series. After an error, only Close may be called.
func (s *Store) Step() error {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	return s.driver.step(ctx, s.report)
}

// Close closes all parts of the store.
func (s *Store) Close() (err error) {
	for _, part := range slices.Backward(s.opened) {
		err = errors.Join(err, part.Close())
	}
	return err
}

var noise = func() []byte {
	b := make([]byte, 16<<10)
	_, _ = rand.NewChaCha8([32]byte{}).Read(b) // never fails
	return b
}()

// value returns the bytes that belong to a number. Their size ranges from less than a sector to more
// than a page.
func value(n int) []byte {
	start := n * 31 % 8191
	size := 40 + n*2749%5960
	return slices.Clip(noise[start : start+size])
}
