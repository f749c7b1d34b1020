// Package process lets a demo run its own program several times, as the nodes of a cluster.
package process

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"syscall"
)

// childVariable is in the environment of the processes that Start starts.
const childVariable = "PARLEY_DEMO_CHILD"

// A Process is another process of this program. Its methods are safe for concurrent use.
type Process struct {
	cmd    *exec.Cmd
	stdin  io.Closer
	exited chan struct{}
	err    error // set before exited is closed
}

// Start runs this program again, with other arguments. The standard input of the process ends
// when this one ends, even if it is killed: see WithParent.
func Start(stderr io.Writer, args ...string) (*Process, error) {
	program, err := os.Executable()
	if err != nil {
		return nil, err
	}
	cmd := exec.Command(program, args...)
	cmd.Env = append(os.Environ(), childVariable+"=1")
	cmd.Stderr = stderr
	stdin, err := cmd.StdinPipe()
	if err != nil {
		return nil, err
	}
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	p := &Process{cmd: cmd, stdin: stdin, exited: make(chan struct{})}
	go func() {
		p.err = cmd.Wait()
		close(p.exited)
	}()
	return p, nil
}

// StartWithLog is like Start, and appends the standard error of the process to a file.
func StartWithLog(path string, args ...string) (*Process, error) {
	log, err := os.OpenFile(path, os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o600)
	if err != nil {
		return nil, err
	}
	defer log.Close() // the new process has its own descriptor
	return Start(log, args...)
}

// Run runs this program again, with other arguments, and waits for it. An error has its standard error.
func Run(args ...string) error {
	var stderr strings.Builder
	p, err := Start(&stderr, args...)
	if err != nil {
		return err
	}
	if err := p.Wait(); err != nil {
		return fmt.Errorf("%s: %w: %s", strings.Join(args, " "), err, strings.TrimSpace(stderr.String()))
	}
	return nil
}

// ID returns the process ID.
func (p *Process) ID() int { return p.cmd.Process.Pid }

// Exited returns a channel that is closed when the process has ended.
func (p *Process) Exited() <-chan struct{} { return p.exited }

// Wait blocks until the process has ended. It returns nil if the exit status is 0.
func (p *Process) Wait() error {
	<-p.exited
	return p.err
}

// Kill sends SIGKILL, and returns when the process has ended. It does nothing if p is nil.
func (p *Process) Kill() {
	if p == nil {
		return
	}
	_ = p.cmd.Process.Kill() // fails if the process has ended already
	<-p.exited
}

// Stop sends SIGTERM, and returns the result of Wait. If ctx ends first, it kills the process.
func (p *Process) Stop(ctx context.Context) error {
	if err := p.cmd.Process.Signal(syscall.SIGTERM); err != nil {
		_ = p.stdin.Close() // Windows has no SIGTERM
	}
	select {
	case <-p.exited:
		return p.err
	case <-ctx.Done():
		p.Kill()
		return context.Cause(ctx)
	}
}

// IsChild reports whether Start has started this process.
func IsChild() bool { return os.Getenv(childVariable) != "" }

// WithParent returns a context that also ends with the process that has called Start. If a user
// has started this process, it returns ctx.
func WithParent(ctx context.Context) context.Context {
	if !IsChild() {
		return ctx
	}
	return UntilEOF(ctx, os.Stdin)
}

// UntilEOF returns a context that also ends when r does. A goroutine reads r until then.
func UntilEOF(ctx context.Context, r io.Reader) context.Context {
	ctx, cancel := context.WithCancel(ctx)
	go func() {
		defer cancel()
		_, _ = io.Copy(io.Discard, r)
	}()
	return ctx
}

// FreeAddresses returns loopback addresses with free ports. A restarted node needs its port again.
// So the ports are below those that the operating system uses for outgoing connections.
func FreeAddresses(count int) ([]string, error) {
	var addresses []string
	for range 100 + count {
		address := net.JoinHostPort("127.0.0.1", strconv.Itoa(20_000+rand.IntN(12_000)))
		if !slices.Contains(addresses, address) && isFree(address) {
			addresses = append(addresses, address)
		}
		if len(addresses) == count {
			return addresses, nil
		}
	}
	return nil, errors.New("found no free ports from 20000 to 31999")
}

func isFree(address string) bool {
	listener, err := net.Listen("tcp", address)
	return err == nil && listener.Close() == nil
}
