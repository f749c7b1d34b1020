package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/gomodule/redigo/redis"

	"github.com/parley-go/parley/examples/internal/process"
)

// A demoServer is one process of the demo: this program with the command serve.
type demoServer struct {
	name    string
	address string // for Redis clients
	args    []string
	dataDir string
	logFile string
	running *process.Process // nil before the first start
}

// newProcesses prepares servers, and creates their certificates in dir. The first server is
// the seed, and the first three store the data.
func newProcesses(dir, mode string, names ...string) ([]*demoServer, error) {
	if err := createCertificates(dir, names); err != nil {
		return nil, err
	}
	addresses, err := process.FreeAddresses(2 * len(names))
	if err != nil {
		return nil, err
	}
	var all []*demoServer
	for i, name := range names {
		p := &demoServer{name: name, address: addresses[2*i+1], dataDir: filepath.Join(dir, name+".data"), logFile: filepath.Join(dir, name+".log")}
		p.args = []string{
			"serve", "-with-stdin", "-name", name, "-listen", p.address,
			"-address", addresses[2*i], "-seeds", names[0] + "=" + addresses[0],
			"-debug", "-data", p.dataDir, "-certs", filepath.Join(dir, name), "-mode", mode,
		}
		if i < 3 {
			p.args = append(p.args, "-nodes", strings.Join(names[:3], ","))
		}
		if mode == modeCP {
			p.args = append(p.args, "-heartbeat", "50ms", "-election", "150ms")
		}
		all = append(all, p)
	}
	return all, nil
}

func (p *demoServer) start() (err error) {
	if p.running, err = process.StartWithLog(p.logFile, p.args...); err != nil {
		return fmt.Errorf("server %s: %w", p.name, err)
	}
	return nil
}

func (p *demoServer) kill() { p.running.Kill() }

// waitReady waits until the server has all its data, and returns its reply to INFO.
func (p *demoServer) waitReady(ctx context.Context) (info string, err error) {
	return p.waitInfo(ctx, "state", "ready")
}

// waitInfo waits until a field of INFO has a value, and returns the whole reply.
func (p *demoServer) waitInfo(ctx context.Context, field, value string) (info string, err error) {
	for {
		info, err := redis.String(p.do("INFO"))
		if err == nil && infoField(info, field) == value {
			return info, nil
		}
		sleep(ctx)
		select {
		case <-p.running.Exited():
			err = errors.New("the process has ended")
		case <-ctx.Done():
			err = context.Cause(ctx)
		default:
			continue
		}
		log, _ := os.ReadFile(p.logFile)
		return "", fmt.Errorf("server %s does not show %s:%s: %w\n%s", p.name, field, value, err, log)
	}
}

func (p *demoServer) dial() (redis.Conn, error) {
	const timeout = 5 * time.Second
	return redis.Dial("tcp", p.address, redis.DialConnectTimeout(timeout), redis.DialReadTimeout(timeout), redis.DialWriteTimeout(timeout))
}

// do sends one command on a new connection.
func (p *demoServer) do(command string, args ...any) (reply any, err error) {
	conn, err := p.dial()
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	return conn.Do(command, args...)
}

// infoField returns the value of one line of INFO.
func infoField(info, name string) string {
	_, rest, _ := strings.Cut(info, "\r\n"+name+":")
	value, _, _ := strings.Cut(rest, "\r\n")
	return value
}
