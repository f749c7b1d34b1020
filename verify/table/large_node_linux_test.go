package table_test

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"log"
	"math/rand/v2"
	"net"
	"net/http"
	"os"
	"path"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/parley-go/parley/raft/table"
	"github.com/parley-go/parley/server"
)

const (
	nodeVariable   = "TABLE_TEST_NODE"
	writersOfANode = 8
)

// TestMain runs a node instead of the tests if nodeVariable has its settings.
func TestMain(m *testing.M) {
	if text := os.Getenv(nodeVariable); text != "" {
		var s settings
		exitOn(json.Unmarshal([]byte(text), &s))
		runNode(s)
	}
	os.Exit(m.Run())
}

func exitOn(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

type settings struct {
	Name, Dir     string
	Voters, Seeds []string
	MaxBytes      int64
	ValueBytes    int
	Rows          int // 0 fills 98% of MaxBytes
}

// A report is what a node has seen since its start.
type report struct {
	Terms                       [2]uint64 // of the state and of the leases
	Leaders                     [2]string
	Stats                       table.Stats
	HasLease, HasLostLease      bool
	Writes, FailedWrites, Loads int // Loads counts the States after the first, each of which shows a loaded snapshot
	SlowestWrite                time.Duration
	Writers                     string // the prefix of the counters of this process

	// Only the answer to /audit has these.
	Checksum uint32         // of all rows, with their revisions
	Counted  map[string]int // the writes that the table has from each Writers
}

// A largeNode is a server with default settings. The test drives it over HTTP.
type largeNode struct {
	settings
	server *server.Server
	db     *table.DB
	rows   table.Table[[]byte]

	counters table.Table[int] // each writer counts its writes there, in the same transaction
	writing  sync.RWMutex     // each write has a read lock, so the lock holds the writers

	mu     sync.Mutex
	report report
}

// runNode gets its listeners from the test, and ends with its standard input.
func runNode(s settings) {
	peers, errPeers := net.FileListener(os.NewFile(3, "peers"))
	control, errControl := net.FileListener(os.NewFile(4, "control"))
	exitOn(errors.Join(errPeers, errControl))
	n := &largeNode{settings: s, db: table.New(table.Config{MaxBytes: s.MaxBytes})}
	n.rows = table.Of[[]byte](n.db, "rows")
	n.counters = table.Of[int](n.db, "counters")
	n.report.Writers = fmt.Sprint(s.Name, "-", time.Now().UnixNano())
	config := server.Config{Cluster: "large", Name: s.Name, Dir: s.Dir, Voters: s.Voters, Seeds: s.Seeds, Listener: peers, Plaintext: true}
	config.Raft.StateMachine = n.db.StateMachine()
	var err error
	n.server, err = server.Start(config)
	exitOn(err)
	go func() { exitOn(http.Serve(control, n)) }()
	go func() { exitOn(n.server.Run(context.Background())) }()
	_, _ = os.Stdin.Read(make([]byte, 1))
	os.Exit(0)
}

func (n *largeNode) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	var err error
	switch ctx := r.Context(); r.URL.Path {
	case "/init":
		err = n.server.StartNewCluster()
	case "/ready":
		if err = n.server.Node.Ready(ctx); err == nil {
			err = n.server.Node.Barrier(ctx)
		}
	case "/fill":
		err = n.fill(ctx)
	case "/work":
		go n.holdLease()
		go n.countLoads()
		for i := range writersOfANode {
			go n.write(fmt.Sprint(n.report.Writers, "/", i))
		}
	case "/hold":
		n.writing.Lock() // the writers stay stopped until the process ends
	case "/audit":
		err = n.audit(ctx)
	case "/snapshot":
		err = n.server.Node.Snapshot(ctx)
	case "/add":
		err = errors.Join(n.server.Node.AddVoter(ctx, r.URL.RawQuery), n.server.Leases.Node().AddVoter(ctx, r.URL.RawQuery))
	}
	if err != nil {
		http.Error(w, err.Error(), http.StatusInternalServerError)
		return
	}
	state, leases := n.server.Node.Status(), n.server.Leases.Node().Status()
	n.note(func(r *report) {
		r.Terms, r.Leaders, r.Stats = [2]uint64{state.Term, leases.Term}, [2]string{state.Leader, leases.Leader}, n.db.Stats()
		_ = json.NewEncoder(w).Encode(r) // the test notices a missing answer
	})
}

func (n *largeNode) note(change func(*report)) {
	n.mu.Lock()
	defer n.mu.Unlock()
	change(&n.report)
}

func keyOf(i int) string { return fmt.Sprintf("key/%012d", i) }

func (n *largeNode) rowCount() int {
	if n.Rows > 0 {
		return n.Rows
	}
	return int(n.db.Stats().MaxBytes * 98 / 100 / int64(128+len("\x04rows")+len(keyOf(0))+n.ValueBytes))
}

func (n *largeNode) fill(ctx context.Context) error {
	value, count, step := make([]byte, n.ValueBytes), n.rowCount(), max(1, 256<<10/(n.ValueBytes+32))
	for from := 0; from < count; from += step {
		if err := n.db.Atomically(ctx, func(tx *table.Tx) error {
			for i := from; i < min(from+step, count); i++ {
				_ = n.rows.In(tx).Put(keyOf(i), value) // a refusal fails the transaction
			}
			return nil
		}); err != nil {
			return err
		}
	}
	return nil
}

// write replaces up to 50 random rows a second.
func (n *largeNode) write(counter string) {
	count := n.rowCount()
	for range time.Tick(20 * time.Millisecond) {
		n.writing.RLock()
		began := time.Now()
		err := n.putAndCount(keyOf(rand.IntN(count)), counter)
		n.note(func(r *report) {
			r.Writes++
			if err != nil {
				log.Printf("a write on %s has failed: %v", n.Name, err)
				r.FailedWrites++
			}
			r.SlowestWrite = max(r.SlowestWrite, time.Since(began))
		})
		n.writing.RUnlock()
	}
}

func (n *largeNode) putAndCount(key, counter string) error {
	ctx, cancel := context.WithTimeout(context.Background(), 30*time.Second)
	defer cancel()
	value := bytes.Repeat([]byte{byte(rand.IntN(256))}, n.ValueBytes)
	return n.db.Atomically(ctx, func(tx *table.Tx) error {
		_, err := n.counters.In(tx).Update(counter, func(count *int, _ bool) error {
			*count++
			return nil
		})
		return errors.Join(err, n.rows.In(tx).Put(key, value))
	})
}

// audit reads all rows and counters of this node.
func (n *largeNode) audit(ctx context.Context) error {
	checksum := crc32.NewIEEE()
	for row, err := range n.rows.Scan(ctx, "", "") {
		if err != nil {
			return err
		}
		_, _ = checksum.Write(slices.Concat([]byte(row.Key), []byte(row.Revision), row.Value)) // a hash never fails
	}
	counted := map[string]int{}
	for row, err := range n.counters.Scan(ctx, "", "") {
		if err != nil {
			return err
		}
		counted[path.Dir(row.Key)] += row.Value
	}
	n.note(func(r *report) {
		r.Checksum = checksum.Sum32()
		r.Counted = counted
	})
	return nil
}

func (n *largeNode) holdLease() {
	lease, err := n.server.Leases.Acquire(context.Background(), fmt.Sprint(n.Name, "/", os.Getpid()))
	exitOn(err)
	n.note(func(r *report) { r.HasLease = true })
	<-lease.Context().Done()
	n.note(func(r *report) { r.HasLostLease = true })
}

func (n *largeNode) countLoads() {
	first := true
	for e := range table.Of[int](n.db, "empty").Watch(context.Background(), "", "") {
		if e.State != nil && !first {
			n.note(func(r *report) { r.Loads++ })
		}
		first = false
	}
}
