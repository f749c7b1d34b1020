package server_test

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/server"
	"github.com/parley-go/parley/transport/sim"
	"github.com/parley-go/parley/transport/tcp"
)

const twoYears = 2 * 365 * 24 * time.Hour

func writeCredentials(t *testing.T, dir string, c tcp.Credentials) {
	require.NoError(t, os.MkdirAll(dir, 0o700))
	for file, content := range map[string][]byte{"authority.crt": c.Authority, "node.crt": c.Certificate, "node.key": c.Key} {
		require.NoError(t, os.WriteFile(filepath.Join(dir, file), content, 0o600))
	}
}

// restartWithTLS restarts the voters with certificates that last a year, and makes a the leader.
func (s *site) restartWithTLS() {
	t := s.T()
	authority, err := tcp.NewAuthority()
	require.NoError(t, err)
	s.certificates = t.TempDir()
	for _, name := range s.voters {
		s.crash(name)
		c, err := authority.Issue(name)
		require.NoError(t, err)
		writeCredentials(t, filepath.Join(s.certificates, name), c)
	}
	for _, name := range s.voters {
		s.start(name)
	}
	s.requireReady(s.voters...)
	for group := range s.servers["a"].Host.Nodes() {
		require.NoError(t, group.TransferLeadership(s.within(time.Minute), "a"))
	}
	time.Sleep(5 * time.Second) // until all nodes are connected
}

func TestStartRefusesTheCertificateOfAClient(t *testing.T) {
	authority, err := tcp.NewAuthority()
	require.NoError(t, err)
	c, err := authority.IssueClient("a")
	require.NoError(t, err)
	dir := t.TempDir()
	writeCredentials(t, dir, c)
	s, err := server.Start(server.Config{
		Cluster: "test", Name: "a", Voters: []string{"a"}, Listen: "127.0.0.1:0", Dir: t.TempDir(), Certificates: dir,
		Raft: raft.Config{StateMachine: &counter{}},
	})
	if err == nil {
		defer s.Close()
	}
	require.ErrorIs(t, err, server.ErrInvalid)
	require.ErrorContains(t, err, dir+" has the certificate of a client")
}

func TestLeaderWithAnInvalidCertificateHandsOver(t *testing.T) {
	sim.Seeds(t, 1, func(t *testing.T, seed uint64) {
		simulate(t, seed, []string{"a", "b", "c"}, nil, func(_ *testing.T, s *site) {
			s.restartWithTLS()
			s.SetClock("a", twoYears)
			s.crash("c")
			s.start("c")
			s.requireReady("c") // although it cannot connect to a
		})
	})
}

func TestLeaderStaysIfAllCertificatesAreInvalid(t *testing.T) {
	simulate(t, 1, []string{"a", "b", "c"}, nil, func(t *testing.T, s *site) {
		s.restartWithTLS()
		for _, name := range s.voters {
			s.SetClock(name, twoYears)
		}
		time.Sleep(25 * time.Second)
		before := s.servers["a"].Node.Status()
		time.Sleep(30 * time.Second)
		require.NotEmpty(t, before.Leader)
		require.Equal(t, before.Term, s.servers["a"].Node.Status().Term)
	})
}
