package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/parley-go/parley/examples/internal/cli"
	"github.com/parley-go/parley/examples/internal/process"
	"github.com/parley-go/parley/transport/tcp"
)

const demoHelp = "service demo starts three nodes, and restarts one after the other while clients write."

// runDemoIfAsked runs the demo or one of its nodes, and exits. For other arguments it returns.
func runDemoIfAsked() {
	switch command, args := cli.Command(os.Args[1:]); {
	case process.IsChild():
		cli.Main("service", func(ctx context.Context, _ []string) error { return serve(process.WithParent(ctx)) })
	case command == "demo":
		cli.Main("service", func(ctx context.Context, _ []string) error {
			if err := cli.ParseFlags(cli.NewFlags("service demo", demoHelp, os.Stdout), args); err != nil {
				return err
			}
			return demo(ctx, os.Stdout)
		})
	case command == "", command == "help":
		fmt.Fprintln(os.Stderr, demoHelp)
	}
}

// A demoNode is one process of the demo.
type demoNode struct {
	name, http, admin string
	args              []string
	logFile           string
	running           *process.Process // nil before the first start
}

func demo(ctx context.Context, out io.Writer) (err error) {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Minute)
	defer cancel()
	dir, err := os.MkdirTemp("", "service")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	nodes, err := prepareNodes(dir, "a", "b", "c")
	if err != nil {
		return err
	}
	began := time.Now()
	fmt.Fprintln(out, "Three nodes start, with certificates. They know the addresses of two seeds.")
	for _, n := range nodes {
		defer func() { n.running.Kill() }()
		if err := n.start(); err != nil {
			return err
		}
	}
	fmt.Fprintln(out, "They are empty, and wait. An operator starts the new cluster with -init-cluster.")
	if err := process.Run("-init-cluster", filepath.Join(dir, nodes[0].name)); err != nil {
		return nodes[0].failure(err)
	}
	for _, n := range nodes {
		if err := n.waitFor(ctx, n.http+"/readyz"); err != nil {
			return err
		}
		fmt.Fprintf(out, "  %s is ready. API: http://%s/stock/apples  Status page: http://%s\n", n.name, n.http, n.admin)
	}
	fmt.Fprintln(out, "Clients add pears. Their load balancer follows /readyz, and repeats no request.")
	pears, err := underLoad(ctx, nodes, func(ctx context.Context, l *load) error { return restartAll(ctx, out, nodes, l) })
	if err != nil {
		return err
	}
	if err := checkStock(ctx, out, nodes, pears, began); err != nil {
		return err
	}
	fmt.Fprintf(out, "OK: none of the %d requests failed, was lost or was counted twice.\n", pears)
	return nil
}

// restartAll does what an operator does for a new version.
func restartAll(ctx context.Context, out io.Writer, nodes []*demoNode, l *load) error {
	for _, n := range nodes {
		if err := n.waitFor(ctx, n.admin+"/can-stop"); err != nil {
			return err
		}
		if err := n.running.Stop(ctx); err != nil {
			return n.failure(err)
		}
		if err := l.waitForAnswers(ctx, nodes...); err != nil {
			return err
		}
		if err := n.start(); err != nil {
			return err
		}
		if err := n.waitFor(ctx, n.http+"/readyz"); err != nil {
			return err
		}
		if err := l.waitForAnswers(ctx, n); err != nil {
			return err
		}
		fmt.Fprintf(out, "  %s may stop, gets SIGTERM, starts again and answers. Requests so far: %d\n", n.name, l.answered(nodes...))
	}
	return nil
}

// checkStock checks that every node has all pears, and that the periodic job has run.
func checkStock(ctx context.Context, out io.Writer, nodes []*demoNode, pears int64, began time.Time) error {
	for _, n := range nodes {
		count, err := getCount(ctx, n.http, "pears")
		if err != nil {
			return err
		}
		if count != pears {
			return fmt.Errorf("%s has %d pears after %d requests", n.name, count, pears)
		}
	}
	var apples int64
	err := repeat(ctx, func() (err error) {
		if apples, err = getCount(ctx, nodes[0].http, "apples"); err == nil && apples == 0 {
			return errors.New("the periodic job has not run")
		}
		return err
	})
	if err != nil {
		return err
	}
	slots := 1 + int64(time.Since(began.Truncate(deliveryPeriod))/deliveryPeriod)
	if apples > 10*slots {
		return fmt.Errorf("the periodic job has delivered %d apples in %d time slots", apples, slots)
	}
	fmt.Fprintf(out, "Each node has %d pears. The periodic job has delivered %d apples; it adds 10 each minute.\n", pears, apples)
	return nil
}

// prepareNodes chooses the flags of the nodes, and writes their certificates into dir.
func prepareNodes(dir string, names ...string) ([]*demoNode, error) {
	addresses, err := process.FreeAddresses(3 * len(names))
	if err != nil {
		return nil, err
	}
	authority, err := tcp.NewAuthority()
	if err != nil {
		return nil, err
	}
	var nodes []*demoNode
	for i, name := range names {
		certificates := filepath.Join(dir, "certificates", name)
		if err := writeCertificate(authority, name, certificates); err != nil {
			return nil, err
		}
		n := &demoNode{name: name, http: addresses[len(names)+i], admin: addresses[2*len(names)+i], logFile: filepath.Join(dir, name+".log")}
		n.args = []string{
			"-name", name, "-voters", strings.Join(names, ","), "-seeds", strings.Join(addresses[:2], ","),
			"-listen", addresses[i], "-http", n.http, "-admin", n.admin,
			"-dir", filepath.Join(dir, name), "-certificates", certificates, "-drain-delay", "1s",
		}
		nodes = append(nodes, n)
	}
	return nodes, nil
}

// writeCertificate writes the files that "parley certs" would.
func writeCertificate(authority *tcp.Authority, name, dir string) error {
	c, err := authority.Issue(name)
	if err != nil {
		return err
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	for file, content := range map[string][]byte{"authority.crt": c.Authority, "node.crt": c.Certificate, "node.key": c.Key} {
		if err := os.WriteFile(filepath.Join(dir, file), content, 0o600); err != nil {
			return err
		}
	}
	return nil
}

func (n *demoNode) start() (err error) {
	n.running, err = process.StartWithLog(n.logFile, n.args...)
	return err
}

// waitFor waits until a probe of the node succeeds.
func (n *demoNode) waitFor(ctx context.Context, probe string) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	err := repeat(ctx, func() error {
		select {
		case <-n.running.Exited():
			cancel(errors.New("the process has ended"))
		default:
		}
		_, err := get(ctx, "http://"+probe)
		return err
	})
	if err != nil {
		return n.failure(err)
	}
	return nil
}

// failure adds the log of the node to an error.
func (n *demoNode) failure(err error) error {
	log, _ := os.ReadFile(n.logFile)
	return fmt.Errorf("node %s: %w\n%s", n.name, err, log)
}

// repeat calls f until it succeeds.
func repeat(ctx context.Context, f func() error) error {
	for {
		err := f()
		if err == nil {
			return nil
		}
		select {
		case <-time.After(20 * time.Millisecond):
		case <-ctx.Done():
			return fmt.Errorf("%w: %w", context.Cause(ctx), err)
		}
	}
}
