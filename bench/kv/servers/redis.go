package servers

import (
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"testing"
	"time"

	"github.com/gomodule/redigo/redis"
	"github.com/stretchr/testify/require"
)

// RedisProgram is the program that StartRedis needs.
const RedisProgram = "redis-server"

// StartRedis runs a primary of redis-server and count-1 replicas, which all sync each write. All
// clients connect to the primary.
func StartRedis(b *testing.B, dir string, count int) Cluster {
	addresses := freeAddresses(b, count)
	c := Cluster{Connect: func(b *testing.B, _ int) Connection { return dialRedis(b, addresses[0]) }}
	for i, address := range addresses {
		cmd := redisCommand(b, filepath.Join(dir, strconv.Itoa(i)), address)
		if i > 0 {
			host, port := splitAddress(b, addresses[0])
			cmd.Args = append(cmd.Args, "--replicaof", host, port)
		}
		c.processes = append(c.processes, start(b, cmd))
		untilListening(b, address)
	}
	primary := dialRedis(b, addresses[0])
	require.Eventually(b, func() bool {
		if primary.Put(readyKey, "yes") != nil {
			return false
		}
		copies, err := redis.Int(primary.Do("WAIT", count-1, 100))
		return err == nil && copies == count-1
	}, time.Minute, 5*time.Millisecond)
	return c
}

func redisCommand(b *testing.B, dir, address string) *exec.Cmd {
	require.NoError(b, os.MkdirAll(dir, 0o700))
	host, port := splitAddress(b, address)
	cmd := exec.Command(RedisProgram,
		"--bind", host, "--port", port, "--dir", dir,
		"--appendonly", "yes", "--appendfsync", "always", "--save", "",
		"--repl-diskless-sync-delay", "0")
	killWithParent(cmd) // it ignores its standard input
	return cmd
}

func splitAddress(b *testing.B, address string) (host, port string) {
	host, port, err := net.SplitHostPort(address)
	require.NoError(b, err)
	return host, port
}

// StartRedisWithWait is like StartRedis, but each put also waits until one replica has it.
func StartRedisWithWait(b *testing.B, dir string, count int) Cluster {
	c := StartRedis(b, dir, count)
	connect := c.Connect
	c.Connect = func(b *testing.B, server int) Connection {
		return waitingConnection{connect(b, server).(redisConnection)}
	}
	return c
}

type waitingConnection struct{ redisConnection }

// Put sends both commands together. Do also returns an error of the first one.
func (c waitingConnection) Put(key, value string) error {
	if err := c.Send("SET", key, value); err != nil {
		return err
	}
	_, err := c.Do("WAIT", 1, 0)
	return err
}
