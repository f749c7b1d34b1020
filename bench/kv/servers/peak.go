package servers

import (
	"os/exec"
	"testing"

	"github.com/prometheus/procfs"
	"github.com/stretchr/testify/require"
)

// StartCommands runs count servers of any kind. command gets their addresses for peers and for clients,
// which are the same at each start in dir. connect gets those for clients.
func StartCommands(b *testing.B, dir string, count int,
	command func(server int, peers, clients []string) *exec.Cmd,
	connect func(b *testing.B, server int, clients []string) Connection,
) Cluster {
	addresses := savedAddresses(b, dir, 2*count)
	peers, clients := addresses[:count], addresses[count:]
	c := Cluster{Connect: func(b *testing.B, server int) Connection { return connect(b, server, clients) }}
	for i := range count {
		c.processes = append(c.processes, start(b, command(i, peers, clients)))
	}
	for _, address := range clients {
		untilListening(b, address)
	}
	for i := range count {
		untilReady(b, c.Connect(b, i))
	}
	return c
}

// SendFrom is like Send, with a number of clients.
func (c Cluster) SendFrom(b *testing.B, clients, count int, command Command) {
	send(b, c.connectClients(b, clients), func(n int) bool { return n < count }, command)
}

// HighestPeakBytes is like PeakBytes, for the server that has needed most. It first waits until the
// servers are idle.
func (c Cluster) HighestPeakBytes(b *testing.B) (highest float64) {
	c.awaitIdle(b)
	for _, cmd := range c.processes {
		p, err := procfs.NewProc(cmd.Process.Pid)
		require.NoError(b, err)
		status, err := p.NewStatus()
		require.NoError(b, err)
		highest = max(highest, float64(status.VmHWM))
	}
	return highest
}
