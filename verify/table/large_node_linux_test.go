package table_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log"
	"math/rand/v2"
	"net"
	"net/http"
	"os"
	"sync"
	"testing"
	"time"

	"github.com/parley-go/parley/raft/table"
	"github.com/parley-go/parley/server"
)

const nodeVariable = "TABLE_TEST_NODE"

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
}

// A report is what a node has seen since its start.
type report struct {
	Terms                       [2]uint64 // of the state and of the leases
	Leaders                     [2]string
	Stats                       table.Stats
	HasLease, HasLostLease      bool
	Writes, FailedWrites, Loads int // Loads counts the States after the first, each of which shows a loaded snapshot
	SlowestWrite                time.Duration
}

// A largeNode is a server with default settings. The test drives it over HTTP.
type largeNode struct {
	settings
	server *server.Server
	db     *table.DB
	rows   table.Table[[]byte]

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
		for range 8 {
			go n.write()
		}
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

// rowCount fills 98% of MaxBytes.
func (n *largeNode) rowCount() int {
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
func (n *largeNode) write() {
	value, count := make([]byte, n.ValueBytes), n.rowCount()
	for range time.Tick(20 * time.Millisecond) {
		ctx, cancel := context.WithTimeout(context.Background(), 30*time.Second)
		began := time.Now()
		err := n.rows.Put(ctx, keyOf(rand.IntN(count)), value)
		cancel()
		n.note(func(r *report) {
			if r.Writes++; err != nil {
				r.FailedWrites++
			}
			r.SlowestWrite = max(r.SlowestWrite, time.Since(began))
		})
	}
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
