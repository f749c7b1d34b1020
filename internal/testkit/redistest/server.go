// Package redistest starts Redis servers for tests.
package redistest

import (
	"bufio"
	"fmt"
	"net"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"time"
)

// Start starts a redis-server without persistence on a free port of the loopback interface,
// and waits until it answers. The caller has to call stop.
func Start(extraArgs ...string) (address string, stop func(), err error) {
	binary, err := exec.LookPath("redis-server")
	if err != nil {
		return "", nil, fmt.Errorf("these tests need redis-server: apt-get install redis-server: %w", err)
	}
	port, err := freePort()
	if err != nil {
		return "", nil, err
	}
	dir, err := os.MkdirTemp("", "redis")
	if err != nil {
		return "", nil, err
	}
	args := []string{"--bind", "127.0.0.1", "--port", port, "--dir", dir, "--save", "", "--appendonly", "no"}
	server := exec.Command(binary, append(args, extraArgs...)...)
	server.Stderr = os.Stderr
	if err := server.Start(); err != nil {
		return "", nil, err
	}
	stop = func() {
		_ = server.Process.Kill()
		_ = server.Wait()
		_ = os.RemoveAll(dir)
	}
	address = net.JoinHostPort("127.0.0.1", port)
	for deadline := time.Now().Add(20 * time.Second); !answers(address); time.Sleep(10 * time.Millisecond) {
		if time.Now().After(deadline) {
			stop()
			return "", nil, fmt.Errorf("%s does not answer on %s", binary, address)
		}
	}
	return address, stop, nil
}

// answers reports whether a server answers PING.
func answers(address string) bool {
	conn, err := net.DialTimeout("tcp", address, time.Second)
	if err != nil {
		return false
	}
	defer func() { _ = conn.Close() }()
	_ = conn.SetDeadline(time.Now().Add(time.Second))
	if _, err := conn.Write([]byte("PING\r\n")); err != nil {
		return false
	}
	answer, _ := bufio.NewReader(conn).ReadString('\n')
	return strings.HasPrefix(answer, "+PONG")
}

// freePort returns a free port. The port that is 10,000 higher is free as well, because the
// servers of a cluster use both.
func freePort() (string, error) {
	for {
		free, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			return "", err
		}
		port := free.Addr().(*net.TCPAddr).Port
		defer func() { _ = free.Close() }() // not earlier, or the next attempt could get the same port
		bus, err := net.Listen("tcp", net.JoinHostPort("127.0.0.1", strconv.Itoa(port+10_000)))
		if err == nil {
			return strconv.Itoa(port), bus.Close()
		}
	}
}
