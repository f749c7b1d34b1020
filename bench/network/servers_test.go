//go:build linux

package network

import (
	"context"
	"errors"
	"net"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/gomodule/redigo/redis"
	"github.com/stretchr/testify/require"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc"

	"github.com/parley-go/parley/bench/internal/wan"
	"github.com/parley-go/parley/bench/kv/servers"
)

const (
	clientAddress  = "127.0.0.1:7001" // each host has a loopback device of its own
	commandTimeout = 2 * time.Second
)

// A client talks to one server of a store. It is safe for concurrent use.
type client interface {
	servers.Connection
	role() (leads bool, term int, err error)
}

// A store has a client for each of its servers.
type store []client

var stores = []column[store]{{"parley", startKV("cp")}, {"parley-ap", startKV("ap")}, {"etcd", startEtcd}}

const firstKey = "first"

func (s store) ready() error {
	if err := s[0].Put(firstKey, string(randomBytes(smallSize))); err != nil {
		return err
	}
	var writes errgroup.Group
	for _, c := range s {
		writes.Go(write(c, smallSize))
	}
	return writes.Wait()
}

// leader waits until the server with the highest term leads.
func (s store) leader() (leader, term int, err error) {
	err = await(func() error {
		leader, term = -1, 0
		for i, c := range s {
			leads, t, err := c.role()
			if err != nil {
				return err
			}
			if t > term {
				leader, term = -1, t
			}
			if leads && t == term && leader < 0 {
				leader = i
			}
		}
		if leader < 0 {
			return errors.New("no server leads")
		}
		return nil
	})
	return leader, term, err
}

// startProcess starts a server that ends when its standard input is closed. If t fails, it prints the log.
func startProcess(t testing.TB, h *wan.Host, cmd *exec.Cmd) *exec.Cmd {
	var log strings.Builder
	cmd.Stdout, cmd.Stderr = &log, &log
	_, err := cmd.StdinPipe()
	require.NoError(t, err)
	require.NoError(t, h.Do(cmd.Start))
	t.Cleanup(func() {
		_ = cmd.Process.Kill()
		_ = cmd.Wait()
		if t.Failed() {
			t.Logf("%v:\n%s", cmd.Args, &log)
		}
	})
	return cmd
}

// peerList returns name=address for each host, with commas.
func peerList(s *site, scheme string) string {
	var peers []string
	for _, h := range s.Hosts {
		peers = append(peers, h.Name+"="+scheme+peerAddress(h))
	}
	return strings.Join(peers, ",")
}

func startKV(mode string) func(testing.TB, *site) store {
	return func(t testing.TB, s *site) (clients store) {
		for _, h := range s.Hosts {
			startProcess(t, h, kvCommand(os.Getenv(kvVariable), mode, s, h))
			clients = append(clients, newKVClient(t, h))
		}
		return clients
	}
}

func kvCommand(program, mode string, s *site, h *wan.Host) *exec.Cmd {
	return exec.Command(program, "serve", "-with-stdin", "-mode", mode, "-name", h.Name, "-peers", peerList(s, ""),
		"-listen", clientAddress, "-certs", s.path(h, "certs"), "-data", s.path(h, "data"))
}

type kvClient struct{ pool *redis.Pool }

func newKVClient(t testing.TB, h *wan.Host) kvClient {
	dial := func(ctx context.Context, _, address string) (net.Conn, error) { return h.Dial(ctx, address) }
	pool := &redis.Pool{MaxIdle: 64, Dial: func() (redis.Conn, error) {
		return redis.Dial("tcp", clientAddress, redis.DialContextFunc(dial), redis.DialReadTimeout(commandTimeout))
	}}
	t.Cleanup(func() { _ = pool.Close() })
	return kvClient{pool}
}

func (c kvClient) Put(key, value string) error {
	conn := c.pool.Get()
	defer conn.Close()
	_, err := conn.Do("SET", key, value)
	return err
}

func (c kvClient) Get(key string) error {
	_, err := c.value(key)
	return err
}

func (c kvClient) value(key string) (string, error) {
	conn := c.pool.Get()
	defer conn.Close()
	return redis.String(conn.Do("GET", key))
}

// role reports that every server leads in the mode without a leader.
func (c kvClient) role() (leads bool, term int, err error) {
	conn := c.pool.Get()
	defer conn.Close()
	info, err := servers.Info(conn)
	if err != nil {
		return false, 0, err
	}
	if info["mode"] == "ap" {
		return true, 0, nil
	}
	term, err = strconv.Atoi(info["term"])
	return info["leader"] == info["node"], term, err
}

func startEtcd(t testing.TB, s *site) store {
	return startCluster(t, s, etcdCommand, commandTimeout).store
}

func etcdCommand(t testing.TB, s *site, h *wan.Host) *exec.Cmd {
	return servers.Etcd{
		Name: h.Name, Dir: s.path(h, "data"), Certificates: s.path(h, "certs"),
		ClientURL: "http://" + clientAddress, PeerURL: "https://" + peerAddress(h), Cluster: peerList(s, "https://"),
	}.Command(t)
}

// A cluster is a store whose servers answer the client of etcd.
type cluster struct {
	store
	site      *site
	processes []*exec.Cmd
}

// startCluster starts a server on each host. The timeout is that of a command.
func startCluster(t testing.TB, s *site, command func(testing.TB, *site, *wan.Host) *exec.Cmd, timeout time.Duration) cluster {
	started := cluster{site: s}
	for _, h := range s.Hosts {
		started.processes = append(started.processes, startProcess(t, h, command(t, s, h)))
		c, err := clientv3.New(clientv3.Config{
			Endpoints: []string{clientAddress}, Logger: zap.NewNop(), DialOptions: []grpc.DialOption{grpc.WithContextDialer(h.Dial)},
		})
		require.NoError(t, err)
		t.Cleanup(func() { _ = c.Close() })
		started.store = append(started.store, etcdClient{servers.EtcdConnection{Client: c, Timeout: timeout}})
	}
	return started
}

type etcdClient struct{ servers.EtcdConnection }

func (c etcdClient) role() (leads bool, term int, err error) {
	ctx, cancel := context.WithTimeout(context.Background(), commandTimeout)
	defer cancel()
	status, err := c.Status(ctx, clientAddress)
	if err != nil {
		return false, 0, err
	}
	return status.Leader == status.Header.MemberId, int(status.RaftTerm), nil
}
