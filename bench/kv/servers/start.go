package servers

import (
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/gomodule/redigo/redis"
	"github.com/stretchr/testify/require"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
)

// builtKV is the path of the program, once BuildKV has built it.
var builtKV string

// BuildKV builds examples/kv for a benchmark in a folder of bench, and returns its path. The
// program is beside the test binary, so that both are removed together.
func BuildKV(b *testing.B) string {
	if builtKV != "" {
		return builtKV
	}
	test, err := os.Executable()
	require.NoError(b, err)
	program := test + "-kv"
	build := exec.Command("go", "build", "-o", program, "./kv")
	build.Dir = "../../examples"
	out, err := build.CombinedOutput()
	require.NoError(b, err, string(out))
	builtKV = program
	return program
}

// StartKV runs count servers of examples/kv with their data in the folders 0, 1, ... of dir. Like
// etcd by default, the servers use no TLS.
func StartKV(b *testing.B, program, dir string, count int, flags ...string) Cluster {
	addresses := freeAddresses(b, 2*count)
	var peers []string
	for i := range count {
		peers = append(peers, fmt.Sprintf("%d=%s", i, addresses[i]))
	}
	c := Cluster{Connect: func(b *testing.B, server int) Connection { return dialRedis(b, addresses[count+server]) }}
	for i := range count {
		c.processes = append(c.processes, start(b, exec.Command(program, append([]string{
			"serve", "-with-stdin", "-insecure",
			"-name", fmt.Sprint(i), "-peers", strings.Join(peers, ","), "-listen", addresses[count+i],
			"-data", filepath.Join(dir, fmt.Sprint(i)),
		}, flags...)...)))
	}
	for i := range count {
		untilListening(b, addresses[count+i])
		untilReady(b, c.Connect(b, i))
	}
	return c
}

func dialRedis(b *testing.B, address string) redisConnection {
	conn, err := redis.Dial("tcp", address)
	require.NoError(b, err)
	b.Cleanup(func() { _ = conn.Close() })
	return redisConnection{conn}
}

// Main is the TestMain of a benchmark that starts etcd or the servers that only answer.
func Main(m *testing.M) {
	var err error
	switch etcd, answer := os.Getenv(etcdVariable), os.Getenv(answerVariable); {
	case etcd != "":
		err = runEtcd(etcd)
	case answer != "":
		err = runAnswering(answer)
	default:
		m.Run()
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

// StartEtcd runs count servers of etcd with their data in the folders 0, 1, ... of dir.
func StartEtcd(b *testing.B, dir string, count int) Cluster {
	addresses := savedAddresses(b, dir, 2*count)
	var peers []string
	for i := range count {
		peers = append(peers, fmt.Sprintf("%d=http://%s", i, addresses[i]))
	}
	c := Cluster{Connect: func(b *testing.B, server int) Connection {
		client, err := clientv3.New(clientv3.Config{Endpoints: []string{addresses[count+server]}, Logger: zap.NewNop()})
		require.NoError(b, err)
		b.Cleanup(func() { _ = client.Close() })
		return EtcdConnection{Client: client}
	}}
	for i := range count {
		cmd := Etcd{
			Name: fmt.Sprint(i), Dir: filepath.Join(dir, fmt.Sprint(i)),
			ClientURL: "http://" + addresses[count+i], PeerURL: "http://" + addresses[i], Cluster: strings.Join(peers, ","),
		}.Command(b)
		c.processes = append(c.processes, start(b, cmd))
	}
	for i := range count {
		untilListening(b, addresses[count+i])
		untilReady(b, c.Connect(b, i))
	}
	return c
}

// savedAddresses returns the same addresses at every start, because etcd keeps those of its peers.
func savedAddresses(b *testing.B, dir string, count int) []string {
	path := filepath.Join(dir, "addresses")
	if saved, err := os.ReadFile(path); err == nil {
		return strings.Fields(string(saved))
	}
	addresses := freeAddresses(b, count)
	require.NoError(b, os.MkdirAll(dir, 0o700))
	require.NoError(b, os.WriteFile(path, []byte(strings.Join(addresses, " ")), 0o600))
	return addresses
}

// freeAddresses returns addresses with different free ports.
func freeAddresses(b *testing.B, count int) (addresses []string) {
	for range count {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		require.NoError(b, err)
		defer l.Close() // not before all are chosen, so that they differ
		addresses = append(addresses, l.Addr().String())
	}
	return addresses
}

func untilListening(b *testing.B, address string) {
	require.Eventually(b, func() bool {
		conn, err := net.Dial("tcp", address)
		if err != nil {
			return false
		}
		return conn.Close() == nil
	}, time.Minute, 5*time.Millisecond)
}
