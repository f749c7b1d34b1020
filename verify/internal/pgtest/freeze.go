//go:build unix

package pgtest

import (
	"syscall"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/require"
)

// Freeze stops the processes of the server. Its connections stay open and new ones are accepted by
// the kernel, but none gets an answer.
func (s *Server) Freeze(t testing.TB) {
	conn, err := pgx.Connect(t.Context(), s.URL)
	require.NoError(t, err)
	defer func() { _ = conn.Close(t.Context()) }()
	s.freezeProcess(s.process.Process.Pid) // first, so that it starts no further processes
	// Each process of the server has its own process group, so they are stopped one by one.
	const others = `SELECT array_agg(pid) FROM pg_stat_activity WHERE pid <> pg_backend_pid()`
	var ids []int
	require.NoError(t, conn.QueryRow(t.Context(), others).Scan(&ids))
	for _, id := range ids {
		s.freezeProcess(id)
	}
}

func (s *Server) freezeProcess(id int) {
	if syscall.Kill(id, syscall.SIGSTOP) == nil { // the process may just have ended
		s.frozen = append(s.frozen, id)
	}
}

// Thaw lets a frozen server continue. It does nothing if the server is not frozen.
func (s *Server) Thaw() {
	for _, id := range s.frozen {
		_ = syscall.Kill(id, syscall.SIGCONT)
	}
	s.frozen = nil
}
