//go:build unix

package pgtest

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// A Pair is a primary and its synchronous standby, behind a name that moves in a failover.
// Connections stay with the server that they have reached, as they do when a DNS record changes.
type Pair struct {
	// URL leads to the server that has the name.
	URL string

	primary, standby *Server
	name             string // a symbolic link to the socket of a server
}

// StartPair starts two empty servers, which end with the test.
func StartPair(t testing.TB) *Pair {
	primary := Start(t)
	standby := primary.StartStandby(t).server
	Exec(t, primary.URL, "ALTER SYSTEM SET synchronous_standby_names = '*'")
	Exec(t, primary.URL, "SELECT pg_reload_conf()")
	Await(t, primary.URL, "SELECT EXISTS (SELECT FROM pg_stat_replication WHERE sync_state = 'sync')")

	dir, err := os.MkdirTemp("/tmp", "postgres")
	require.NoError(t, err)
	t.Cleanup(func() { assert.NoError(t, os.RemoveAll(dir)) })
	p := &Pair{
		URL:     strings.Replace(primary.URL, primary.dir, dir, 1),
		primary: primary,
		standby: standby,
		name:    filepath.Join(dir, filepath.Base(primary.Socket())),
	}
	p.moveName(t)
	return p
}

// Primary returns the server that accepts writes.
func (p *Pair) Primary() *Server { return p.primary }

// FreezePrimary freezes the primary for good. After 6 s, which outlast the deadlines of requests,
// it promotes the standby and moves the name.
func (p *Pair) FreezePrimary(t testing.TB) (promoted time.Time) {
	p.primary.Freeze(t)
	time.Sleep(6 * time.Second)
	promoted = p.promote(t)
	p.moveName(t)
	return promoted
}

// DemotePrimary shuts the primary down, promotes the standby, and starts the old primary as a
// standby of the new one. The name moves only 2 s later, so clients reach a read-only server.
func (p *Pair) DemotePrimary(t testing.TB) (promoted time.Time) {
	p.primary.stop(t, syscall.SIGINT)
	promoted = p.promote(t)
	p.standby.follow(t, p.primary)
	time.Sleep(2 * time.Second)
	p.moveName(t)
	return promoted
}

func (p *Pair) promote(t testing.TB) time.Time {
	require.True(t, Value[bool](t, p.standby.URL, "SELECT pg_promote()"))
	p.primary, p.standby = p.standby, p.primary
	return time.Now()
}

func (p *Pair) moveName(t testing.TB) {
	require.NoError(t, os.Symlink(p.primary.Socket(), p.name+".new"))
	require.NoError(t, os.Rename(p.name+".new", p.name))
}

// follow starts a server that was shut down as a standby.
func (s *Server) follow(t testing.TB, primary *Server) {
	settings := fmt.Appendf(nil, "primary_conninfo = '%s'\n", primary.URL)
	require.NoError(t, os.WriteFile(filepath.Join(s.data, "postgresql.auto.conf"), settings, 0o600))
	require.NoError(t, os.WriteFile(filepath.Join(s.data, "standby.signal"), nil, 0o644))
	s.Resume(t)
	Await(t, s.URL, "SELECT EXISTS (SELECT FROM pg_stat_wal_receiver WHERE status = 'streaming')")
}
