package server_test

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/transport/sim"
	"github.com/parley-go/parley/transport/tcp"
)

const twoYears = 2 * 365 * 24 * time.Hour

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
		require.NoError(t, os.Mkdir(filepath.Join(s.certificates, name), 0o700))
		for file, content := range map[string][]byte{"authority.crt": c.Authority, "node.crt": c.Certificate, "node.key": c.Key} {
			require.NoError(t, os.WriteFile(filepath.Join(s.certificates, name, file), content, 0o600))
		}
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
