package main

import (
	"context"
	_ "embed"
	"fmt"
	"os"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gomodule/redigo/redis"
)

// Twenty-eight sonnets by William Shakespeare (1609), in modern spelling. They are in the
// public domain.
//
//go:embed sonnets.txt
var sonnets string

// A line is one line of a sonnet. The first line of sonnet 18 has the key sonnet:18:1.
type line struct{ key, text string }

func sonnetLines() (lines []line) {
	for sonnet := range strings.SplitSeq(strings.TrimSpace(sonnets), "\n\n") {
		number, text, _ := strings.Cut(sonnet, "\n")
		for i, s := range strings.Split(text, "\n") {
			lines = append(lines, line{fmt.Sprintf("sonnet:%s:%d", number, i+1), s})
		}
	}
	return lines
}

// A quorumDemo is the demo of -mode ap. Each step is a method.
type quorumDemo struct {
	*demoRun
	a, b, c, d *demoServer
	writers    *writers
}

func (d *demoRun) runQuorum(ctx context.Context, fourth *demoServer) error {
	q := &quorumDemo{d, d.servers[0], d.servers[1], d.servers[2], fourth, &writers{lines: sonnetLines()}}
	d.step("Three servers start. They know only the address of a, and find each other by gossip.")
	if err := d.startCluster(ctx); err != nil {
		return err
	}
	d.printServers()

	d.step("Three clients copy 28 sonnets, again and again, during all that follows.")
	d.print("Each line is a key. It is acknowledged when two servers have it on disk.")
	ctx, cancel := context.WithCancel(ctx)
	defer q.writers.stop()
	defer cancel()
	q.writers.start(ctx, q.a, q.b, q.c, q.d)
	for _, step := range []func(context.Context) error{q.loseDisk, q.restartAll, q.addNode, q.removeNode, q.cutNetwork, q.repair} {
		if err := q.writers.waitProgress(ctx); err != nil {
			return err
		}
		if err := step(ctx); err != nil {
			return err
		}
	}
	return q.readAll(ctx)
}

func (q *quorumDemo) loseDisk(ctx context.Context) error {
	q.step("c is killed and loses its disk. The clients continue. c starts again.")
	q.c.kill()
	if err := os.RemoveAll(q.c.dataDir); err != nil {
		return err
	}
	if err := q.writers.waitProgress(ctx); err != nil {
		return err
	}
	if err := q.c.start(); err != nil {
		return err
	}
	info, err := q.c.waitReady(ctx)
	if err == nil {
		q.print("c has copied %s keys from a and b.", infoField(info, "copied"))
	}
	return err
}

func (q *quorumDemo) restartAll(ctx context.Context) error {
	q.step("All servers are killed at the same time, and start again from their disks.")
	for _, server := range q.servers {
		server.kill()
	}
	if err := q.startAll(ctx); err != nil {
		return err
	}
	return q.printKeys(ctx)
}

func (q *quorumDemo) addNode(ctx context.Context) error {
	q.step("A fourth server, d, starts. Gossip finds it, and the operator sends NODES ADD d.")
	if err := q.d.start(); err != nil {
		return err
	}
	if err := q.changeNodes(ctx, "ADD", q.d, q.a, q.b, q.c, q.d); err != nil {
		return err
	}
	q.print("These counts can include old copies of keys that have moved. The servers delete them later.")
	return nil
}

func (q *quorumDemo) removeNode(ctx context.Context) error {
	q.step("The operator sends NODES REMOVE b, and then stops b.")
	defer q.b.kill()
	return q.changeNodes(ctx, "REMOVE", q.b, q.a, q.c, q.d)
}

func (q *quorumDemo) changeNodes(ctx context.Context, verb string, node *demoServer, after ...*demoServer) error {
	began := time.Now()
	operator := &demoClient{servers: []*demoServer{q.a}}
	defer operator.close()
	nodes, err := operator.repeat(ctx, "NODES", verb, node.name)
	if err != nil {
		return err
	}
	q.servers = after
	q.print("After %d ms, each key is on three of the nodes %s.", time.Since(began).Milliseconds(), nodes)
	return q.printKeys(ctx)
}

func (q *quorumDemo) cutNetwork(ctx context.Context) error {
	q.step("The network is cut in two. a and c are a majority and continue. d is alone.")
	first := q.writers.line(0)
	session, err := q.d.dial()
	if err != nil {
		return err
	}
	defer session.Close()
	if _, err := session.Do("SESSION", "START"); err != nil {
		return err
	}
	if _, err := session.Do("GET", first.key); err != nil {
		return err
	}
	if _, err := q.a.do("CUT", "d"); err != nil {
		return err
	}
	if _, err := q.c.do("CUT", "d"); err != nil {
		return err
	}
	if _, err := q.d.do("CUT", "a", "c"); err != nil {
		return err
	}
	for _, args := range [][]any{{"GET", first.key}, {"SET", first.key, first.text}} {
		if _, err := q.d.do(args[0].(string), args[1:]...); err == nil || !strings.HasPrefix(err.Error(), "NOQUORUM") {
			return fmt.Errorf("server d must reply NOQUORUM to %s, not %v", args[0], err)
		}
	}
	q.print("d replies NOQUORUM to GET and SET, because it may have missed a write.")
	text, err := redis.String(session.Do("GET", first.key))
	if err == nil {
		q.print("A client with a SESSION still gets what it has read before: %q", text)
	}
	return err
}

func (q *quorumDemo) repair(ctx context.Context) error {
	q.step("The clients stop, and the network works again.")
	total := q.writers.stop()
	if err := q.printKeys(ctx); err != nil {
		return err
	}
	began := time.Now()
	for _, server := range q.servers {
		if _, err := server.do("CUT"); err != nil {
			return err
		}
	}
	for _, server := range q.servers {
		if _, err := server.waitInfo(ctx, "keys", strconv.Itoa(total)); err != nil {
			return err
		}
	}
	q.print("The servers compare checksums, and repair the difference in %d ms. No client had to read.", time.Since(began).Milliseconds())
	return q.printKeys(ctx)
}

func (q *quorumDemo) readAll(ctx context.Context) error {
	q.step("a is killed, so every server of the beginning has lost its data or is gone.")
	q.a.kill()
	client := &demoClient{servers: []*demoServer{q.d}}
	defer client.close()
	total := q.writers.stop()
	for i := range total {
		line := q.writers.line(i)
		if text, err := client.repeat(ctx, "GET", line.key); err != nil || text != line.text {
			return fmt.Errorf("%s was acknowledged, but server d returned %q, %v", line.key, text, err)
		}
	}
	q.print("d returns all %d lines that were acknowledged.", total)
	return nil
}

func (q *quorumDemo) printKeys(ctx context.Context) error {
	var counts []string
	for _, server := range q.servers {
		info, err := server.waitReady(ctx)
		if err != nil {
			return err
		}
		counts = append(counts, server.name+" has "+infoField(info, "keys"))
	}
	q.print("Keys: %s.", strings.Join(counts, ", "))
	return nil
}

// writers are clients that write one line after the other, each under a new key.
type writers struct {
	lines               []line
	begun, acknowledged atomic.Int64
	stopping            atomic.Bool
	running             sync.WaitGroup
}

// line returns what write number i writes.
func (w *writers) line(i int) line {
	l := w.lines[i%len(w.lines)]
	return line{fmt.Sprintf("copy:%d:%s", i/len(w.lines), l.key), l.text}
}

func (w *writers) start(ctx context.Context, servers ...*demoServer) {
	for n := range 3 {
		w.running.Go(func() {
			client := &demoClient{servers: servers, current: n}
			defer client.close()
			for ; !w.stopping.Load(); sleep(ctx) {
				line := w.line(int(w.begun.Add(1) - 1))
				if _, err := client.repeat(ctx, "SET", line.key, line.text); err != nil {
					return // ctx has ended
				}
				w.acknowledged.Add(1)
			}
		})
	}
}

// waitProgress waits until some more writes are acknowledged.
func (w *writers) waitProgress(ctx context.Context) error {
	for goal := w.acknowledged.Load() + 60; w.acknowledged.Load() < goal && ctx.Err() == nil; {
		sleep(ctx)
	}
	return context.Cause(ctx)
}

// stop lets each client finish its write, and returns the number of all writes.
func (w *writers) stop() int {
	w.stopping.Store(true)
	w.running.Wait()
	return int(w.acknowledged.Load())
}
