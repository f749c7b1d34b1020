package kv

import (
	"bytes"
	"crypto/tls"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// The server replies with an error to a malformed or too large request. Other clients
// notice nothing.
func TestMalformedRequests(t *testing.T) {
	c := startQuorumCluster(t)
	s := c.server("a")
	other := mustDial(t, s.clientAddress)
	for _, request := range []string{
		"*1\r\n$9223372036854775807\r\n",
		"*1\r\n$9223372036854775806\r\nx\r\n",
		"*9223372036854775807\r\n",
		"*1000000\r\n",
		"*1\r\n$-1\r\n",
		"*-1\r\n",
		"*2\r\n$3\r\nGET\r\n:1\r\n",
		"*1\r\n$3\r\nGETX\r\n",
		"$3\r\nGET\r\n*1\r\n*1\r\n",
		"GET \"unbalanced\r\n",
		"*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$1000000000\r\n",
		strings.Repeat("*1\r\n", 1000),
		strings.Repeat("x", 1<<20),
		strings.Repeat("\x00", 1<<16),
		"\x16\x03\x01\x02\x00\x01\x00\x01\xfc\x03\x03\r\n", // the first bytes of a TLS connection
	} {
		conn := mustDial(t, s.clientAddress)
		require.NoError(t, conn.SetDeadline(time.Now().Add(waitTimeout)))
		go func() { _, _ = io.WriteString(conn, request) }() // fails if the server closes the connection early
		line, err := conn.reader.ReadString('\n')
		require.NoError(t, err, "%.40q", request)
		require.True(t, strings.HasPrefix(line, "-ERR "), "%.40q has the reply %q", request, line)
		_ = conn.Close()
		reply, err := other.do("PING")
		require.NoError(t, err, "after %.40q", request)
		require.Equal(t, "PONG", reply)
	}
}

// The server must survive valid commands in which random bytes are changed or missing.
func TestRandomRequests(t *testing.T) {
	c := startQuorumCluster(t)
	s := c.server("b")
	const seed = 42
	random := rand.New(rand.NewPCG(seed, 0))
	for i := range 300 {
		request := bytes.Repeat([]byte("*3\r\n$3\r\nSET\r\n$2\r\nk1\r\n$5\r\nvalue\r\n*2\r\n$3\r\nGET\r\n$2\r\nk1\r\n"), 3)
		for range 1 + random.IntN(6) {
			at := random.IntN(len(request))
			switch random.IntN(3) {
			case 0:
				request[at] = byte(random.Uint32())
			case 1:
				request = append(request[:at:at], request[min(at+1+random.IntN(8), len(request)):]...)
			case 2:
				request[at] = "*$\r\n-0123456789"[random.IntN(15)]
			}
			if len(request) == 0 {
				request = []byte("*")
			}
		}
		conn, err := dial(s.clientAddress)
		require.NoError(t, err, "seed %d, request %d", seed, i)
		_, _ = conn.Write(request)
		_ = conn.Close()
	}
	require.Eventually(t, func() bool { return s.infoNumber(t, "connected_clients") == 1 }, waitTimeout, 10*time.Millisecond)
	_, err := s.do("SET", "k", "v")
	require.NoError(t, err)
}

// Some clients never read their replies, and some send only half a command. They must not
// delay other clients, and the server must not use much memory for them.
func TestSlowClients(t *testing.T) {
	c := startQuorumCluster(t)
	s := c.server("a")
	_, err := s.do("SET", "large", strings.Repeat("v", 50_000))
	require.NoError(t, err)
	for range 20 {
		notReading := mustDial(t, s.clientAddress)
		_, err := io.WriteString(notReading, strings.Repeat("GET large\r\n", 5000)) // 250 MB of replies
		require.NoError(t, err)
		incomplete := mustDial(t, s.clientAddress)
		_, err = io.WriteString(incomplete, "*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$50000\r\nnot all bytes")
		require.NoError(t, err)
	}
	slowest := time.Duration(0)
	conn := mustDial(t, s.clientAddress)
	for i := range 500 {
		started := time.Now()
		_, err := conn.do("SET", fmt.Sprint("key ", i), "v")
		require.NoError(t, err)
		slowest = max(slowest, time.Since(started))
	}
	require.Less(t, slowest, replyTimeout)
	memory := s.infoNumber(t, "memory_bytes")
	t.Logf("%d MiB with %d clients; the slowest SET took %v", memory>>20, s.infoNumber(t, "connected_clients"), slowest)
	require.Less(t, memory, 128<<20)
}

// Nodes accept only connections with a certificate of their own authority.
func TestNodePortRequiresCertificate(t *testing.T) {
	c := startQuorumCluster(t)
	a := c.server("a")
	otherAuthority := filepath.Join(t.TempDir(), "certs")
	runProgram(t, "certify", "-dir", otherAuthority, "b")
	pair, err := tls.LoadX509KeyPair(filepath.Join(otherAuthority, "b", "node.crt"), filepath.Join(otherAuthority, "b", "node.key"))
	require.NoError(t, err)
	for name, config := range map[string]*tls.Config{
		"no certificate":                     {InsecureSkipVerify: true},
		"a certificate of another authority": {InsecureSkipVerify: true, Certificates: []tls.Certificate{pair}},
	} {
		raw, err := net.Dial("tcp", a.nodeAddress)
		require.NoError(t, err)
		require.NoError(t, raw.SetDeadline(time.Now().Add(waitTimeout)))
		conn := tls.Client(raw, config)
		_, err = conn.Read(make([]byte, 1)) // in TLS 1.3 the server rejects a certificate after the client's handshake
		require.ErrorContains(t, err, "remote error: tls", name)
		require.NoError(t, raw.Close())
	}
	raw, err := net.Dial("tcp", a.nodeAddress)
	require.NoError(t, err)
	defer raw.Close()
	require.NoError(t, raw.SetDeadline(time.Now().Add(waitTimeout)))
	_, err = io.WriteString(raw, "*1\r\n$4\r\nPING\r\n")
	require.NoError(t, err)
	reply, _ := io.ReadAll(raw)
	require.NotContains(t, string(reply), "PONG")
	_, err = a.do("SET", "k", "v")
	require.NoError(t, err)
}

// Node b does not start with the certificate of node c. With that of a node b of another
// cluster, its peers must reject it, until it starts with its own certificate.
func TestCertificateOfAnotherNode(t *testing.T) {
	c := startQuorumCluster(t)
	a, b := c.server("a"), c.server("b")
	b.kill()
	certsFlag := 1 + slices.Index(b.args, "-certs")
	ownCerts := b.args[certsFlag]
	b.args[certsFlag] = filepath.Join(filepath.Dir(ownCerts), "c")
	b.start(t)
	require.Eventually(t, func() bool {
		return strings.Contains(b.log.String(), `no certificate carries the node name "b"`)
	}, waitTimeout, 10*time.Millisecond)
	b.kill()

	otherCluster := t.TempDir()
	runProgram(t, "certify", "-dir", otherCluster, "b")
	b.args[certsFlag] = filepath.Join(otherCluster, "b")
	b.start(t)
	require.Eventually(t, func() bool {
		info, err := b.do("INFO")
		failures, _ := strconv.Atoi(infoField(info, "dial_failures"))
		return err == nil && failures >= 4
	}, waitTimeout, 10*time.Millisecond)
	require.False(t, a.isConnectedTo(t, b))
	require.False(t, b.isConnectedTo(t, a))
	_, err := b.do("GET", "k")
	require.ErrorContains(t, err, "NOQUORUM")

	b.kill()
	b.args[certsFlag] = ownCerts
	b.start(t)
	b.waitReady(t)
}
