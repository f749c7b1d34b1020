package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"net/http"
	"net/url"
	"os"
	"slices"
	"time"

	"github.com/parley-go/parley/examples/internal/process"
	"github.com/parley-go/parley/retry"
)

// A cluster runs a process for each node, and does what an operator would do. Its methods wait for
// their result, so nothing depends on the speed of the machine. The first error cancels ctx, and all
// later methods return at once.
type cluster struct {
	ctx     context.Context
	fail    context.CancelCauseFunc
	node    *node
	client  *http.Client
	running map[string]func() // each function kills a process, and waits for it
}

// withCluster starts all nodes, and calls run. Then it kills them and removes their files.
func withCluster(ctx context.Context, run func(*cluster) error) error {
	dir, err := os.MkdirTemp("", "ml")
	if err != nil {
		return err
	}
	defer func() { _ = os.RemoveAll(dir) }()
	n, err := listen("operator", dir)
	if err != nil {
		return err
	}
	defer func() { _ = n.Close() }()
	c := &cluster{node: n, client: &http.Client{Transport: n.httpTransport()}, running: map[string]func(){}}
	c.ctx, c.fail = context.WithCancelCause(ctx)
	defer c.fail(nil)
	for _, name := range slices.Concat([]string{"store", "gateway"}, coordinators, workers, servers) {
		c.start(name)
		defer c.kill(name)
	}
	c.waitForGateway("the gateway", func(status) bool { return true })
	address, _ := n.address("gateway", "http")
	c.say("%d processes are running. Watch them at http://%s", len(c.running), address)
	c.say("To kill one yourself: kill -9 $(cat %s/worker-1.pid)", dir)
	return run(c)
}

// say prints a line, unless the cluster has failed.
func (c *cluster) say(format string, args ...any) {
	if c.ctx.Err() == nil {
		fmt.Printf(format+"\n", args...)
	}
}

// start runs a node until kill. If its process ends before, it is restarted, as by systemd.
func (c *cluster) start(name string) {
	ctx, cancel := context.WithCancel(c.ctx)
	done := make(chan struct{})
	c.running[name] = func() { cancel(); <-done }
	go func() {
		defer close(done)
		for ctx.Err() == nil {
			if err := c.runProcess(ctx, name); sleep(ctx, time.Second) {
				c.say("  (%s is restarted after %v)", name, err)
			}
		}
	}()
}

// runProcess runs a node once, and returns why it has ended.
func (c *cluster) runProcess(ctx context.Context, name string) error {
	p, err := process.Start(os.Stderr, "node", name, c.node.dir)
	if err != nil {
		return err
	}
	defer context.AfterFunc(ctx, p.Kill)()
	return cmp.Or(p.Wait(), errors.New("a graceful shutdown"))
}

// kill sends SIGKILL to a node. The node stays down until start.
func (c *cluster) kill(name string) {
	if kill, ok := c.running[name]; ok {
		kill()
	}
}

var errNotYet = errors.New("not yet")

// repeat calls f until it succeeds.
func (c *cluster) repeat(goal string, f func(context.Context) error) {
	ctx, cancel := context.WithTimeout(c.ctx, 5*time.Minute)
	defer cancel()
	if err := retry.Run(ctx, retry.Policy{Attempts: math.MaxInt, Backoff: retry.Constant(25 * time.Millisecond)}, f); err != nil {
		c.fail(fmt.Errorf("waiting for %s: %w", goal, err))
	}
}

// waitFor calls get until its result meets a condition, and returns that result.
func waitFor[T any](c *cluster, goal string, get func(context.Context) (T, error), condition func(T) bool) (result T) {
	c.repeat(goal, func(ctx context.Context) (err error) {
		if result, err = get(ctx); err == nil && !condition(result) {
			return errNotYet
		}
		return err
	})
	return result
}

func (c *cluster) publish(topic string, message any) {
	c.repeat("the topic "+topic, func(ctx context.Context) error { return publish(ctx, c.node, topic, message) })
}

func (c *cluster) setFault(name, fault string) {
	c.repeat(name, func(ctx context.Context) error {
		_, err := call[none](ctx, c.node, name, "fault", fault)
		return err
	})
}

// waitForStep returns a checkpoint with at least the given number of steps.
func (c *cluster) waitForStep(steps int) checkpoint {
	load := func(ctx context.Context) (checkpoint, error) {
		return call[checkpoint](ctx, c.node, "store", "load", none{})
	}
	return waitFor(c, fmt.Sprint("step ", steps), load, func(saved checkpoint) bool { return len(saved.Steps) >= steps })
}

func (c *cluster) predict(ctx context.Context, host, prompt string) (prediction, error) {
	return getJSON[prediction](ctx, c.client, "http://"+host+"/predict?prompt="+url.QueryEscape(prompt), http.Header{"Api-Key": {"demo"}})
}

// waitForVersion waits until each host answers with a version, and returns the text of the answer.
func (c *cluster) waitForVersion(number int, hosts ...string) (text string) {
	for _, host := range hosts {
		get := func(ctx context.Context) (prediction, error) { return c.predict(ctx, host, "Shall I ") }
		text = waitFor(c, fmt.Sprintf("version %d on %s", number, host), get, func(p prediction) bool { return p.Version == number }).Text
	}
	return text
}

func (c *cluster) waitForGateway(goal string, condition func(status) bool) status {
	get := func(ctx context.Context) (status, error) {
		return getJSON[status](ctx, c.client, "http://gateway/status", nil)
	}
	return waitFor(c, goal, get, condition)
}

// waitForRecovery waits until the gateway uses all servers.
func (c *cluster) waitForRecovery() {
	c.waitForGateway("all servers to recover", func(s status) bool {
		return !slices.ContainsFunc(s.Servers, func(s serverStatus) bool { return s.State != "available" || s.Breaker != "closed" })
	})
}
