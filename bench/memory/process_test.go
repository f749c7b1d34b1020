package memory

import (
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/bench/kv/servers"
)

// serverVariable tells a process of this test program to run one server. Its value is a process in JSON.
const serverVariable = "BENCH_MEMORY_SERVER"

// A process describes one server. Its name is its position among the Peers.
type process struct {
	Library, Dir, Listen string
	Position             int
	Peers                []string
	StartsCluster        bool // this is the first start of the first server
}

type proposeFunc func(command []byte) error

// starter returns a function that starts the servers of a library.
func starter(library string) func(b *testing.B, dir string, count int) servers.Cluster {
	used := map[string]bool{} // the directories that have a cluster
	return func(b *testing.B, dir string, count int) servers.Cluster {
		isNew := !used[dir]
		used[dir] = true
		return servers.StartCommands(b, dir, count, func(i int, peers, clients []string) *exec.Cmd {
			settings, err := json.Marshal(process{library, filepath.Join(dir, fmt.Sprint(i)), clients[i], i, peers, isNew && i == 0})
			require.NoError(b, err)
			cmd := exec.Command(os.Args[0])
			cmd.Env = append(os.Environ(), serverVariable+"="+string(settings))
			return cmd
		}, connect)
	}
}

// runServer serves until standard input is closed.
func runServer(settings string) error {
	var p process
	if err := json.Unmarshal([]byte(settings), &p); err != nil {
		return err
	}
	start := startParley
	switch p.Library {
	case "parley-small":
		start = startSmallParley
	case "parley-job":
		start = startParleyWithJob
	case "hashicorp":
		start = startHashicorp
	}
	propose, err := start(p)
	if err != nil {
		return err
	}
	listener, err := net.Listen("tcp", p.Listen)
	if err != nil {
		return err
	}
	defer listener.Close()
	go func() {
		for conn, err := listener.Accept(); err == nil; conn, err = listener.Accept() {
			go serve(conn, propose)
		}
	}()
	_, err = io.Copy(io.Discard, os.Stdin)
	return err
}

// serve reads commands after their lengths, and answers whether each has succeeded.
func serve(conn net.Conn, propose proposeFunc) {
	defer conn.Close()
	for size := uint32(0); binary.Read(conn, binary.BigEndian, &size) == nil; {
		command := make([]byte, size)
		if _, err := io.ReadFull(conn, command); err != nil {
			return
		}
		if binary.Write(conn, binary.BigEndian, propose(command) == nil) != nil {
			return
		}
	}
}

// A client turns to the next server after a failed command.
type client struct {
	conns  []net.Conn
	server int
	buffer []byte
}

func connect(b *testing.B, server int, addresses []string) servers.Connection {
	c := &client{server: server}
	for _, address := range addresses {
		conn, err := net.Dial("tcp", address)
		require.NoError(b, err)
		b.Cleanup(func() { _ = conn.Close() })
		c.conns = append(c.conns, conn)
	}
	return c
}

// Get sends a small command, because the servers have no keys.
func (c *client) Get(key string) error { return c.Put("", key) }

func (c *client) Put(_, command string) error {
	c.buffer = binary.BigEndian.AppendUint32(c.buffer[:0], uint32(len(command)))
	c.buffer = append(c.buffer, command...)
	retries := time.NewTicker(100 * time.Millisecond)
	defer retries.Stop()
	for range 300 {
		if _, err := c.conns[c.server].Write(c.buffer); err != nil {
			return err
		}
		var succeeded bool
		if err := binary.Read(c.conns[c.server], binary.BigEndian, &succeeded); err != nil || succeeded {
			return err
		}
		c.server = (c.server + 1) % len(c.conns)
		<-retries.C
	}
	return errors.New("no server accepts the command")
}
