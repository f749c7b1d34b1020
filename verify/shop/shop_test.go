//go:build unix

package shop

import (
	"fmt"
	"log"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/verify/internal/pgtest"
)

const (
	example                       = "../../examples/shop"
	products, price, initialStock = 100, 1000, 1_000_000
	poolSize                      = 3
)

var binary string

func TestMain(m *testing.M) {
	dir, err := os.MkdirTemp("", "shop")
	if err != nil {
		log.Fatal(err)
	}
	defer os.RemoveAll(dir)
	binary = filepath.Join(dir, "shop")
	if output, err := exec.Command("go", "build", "-C", example, "-o", binary).CombinedOutput(); err != nil {
		log.Panicf("%v: %s", err, output)
	}
	m.Run()
}

// A shop is some replicas with their database, their provider and their customers' answers.
type shop struct {
	t        *testing.T
	db       *pgtest.Server
	url      string // of the database, for the replicas
	provider *provider
	replicas []atomic.Pointer[replica]

	mu       sync.Mutex
	answered map[int]bool // the customers who have a final answer
}

type replica struct {
	cmd     *exec.Cmd
	address string
}

func startShop(t *testing.T, replicas int, p *provider) *shop {
	db := pgtest.Start(t)
	return startShopAt(t, db, db.URL, replicas, p)
}

// startShopAt lets the replicas reach db through url.
func startShopAt(t *testing.T, db *pgtest.Server, url string, replicas int, p *provider) *shop {
	s := &shop{t: t, db: db, url: url, provider: p, replicas: make([]atomic.Pointer[replica], replicas), answered: map[int]bool{}}
	schema, err := os.ReadFile(filepath.Join(example, "schema.sql"))
	require.NoError(t, err)
	pgtest.Exec(t, s.db.URL, string(schema))
	pgtest.Exec(t, s.db.URL, "INSERT INTO products SELECT generate_series(0, $1 - 1), $2, $3", products, price, initialStock)
	p.start(t)
	for i := range replicas {
		s.startReplica(i)
	}
	return s
}

func (s *shop) startReplica(i int) {
	logFile, err := os.Create(filepath.Join(s.t.TempDir(), "log"))
	require.NoError(s.t, err)
	defer logFile.Close()
	r := &replica{cmd: exec.Command(binary, "-listen", "127.0.0.1:0", "-provider", s.provider.url)}
	r.cmd.Env = append(os.Environ(), fmt.Sprintf("PARLEY_POSTGRES=%s&pool_max_conns=%d", s.url, poolSize))
	r.cmd.Stderr = logFile
	require.NoError(s.t, r.cmd.Start())
	s.t.Cleanup(func() {
		r.kill()
		if lines, err := os.ReadFile(logFile.Name()); err == nil && s.t.Failed() {
			s.t.Logf("the log of replica %d ends with:\n%s", i, lines[max(0, len(lines)-1000):])
		}
	})
	address := regexp.MustCompile(`address=(\S+)\n`)
	require.EventuallyWithT(s.t, func(c *assert.CollectT) {
		lines, err := os.ReadFile(logFile.Name())
		require.NoError(c, err)
		match := address.FindSubmatch(lines)
		require.NotNil(c, match, "the replica has not started")
		r.address = string(match[1])
	}, time.Minute, 20*time.Millisecond)
	s.replicas[i].Store(r)
}

// kill does nothing if the process has ended.
func (r *replica) kill() {
	_ = r.cmd.Process.Kill()
	_ = r.cmd.Wait()
}

// sleep models the time that a customer or the provider takes. It also ends with the test.
func sleep(t *testing.T, d time.Duration) {
	select {
	case <-time.After(d):
	case <-t.Context().Done():
	}
}
