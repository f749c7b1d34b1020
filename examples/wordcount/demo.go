package main

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"time"

	"github.com/parley-go/parley/examples/internal/process"
	"github.com/parley-go/parley/transport/tcp"
)

const workers = 4

// demo counts the words with several processes, and compares the result with that of a loop. It
// also returns how many tasks were repeated.
func demo(ctx context.Context, text string) (counts map[string]int, copies int, err error) {
	path, err := os.MkdirTemp("", "wordcount")
	if err != nil {
		return nil, 0, err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(path)) }()
	dir := folder(path)
	if err := dir.split(text); err != nil {
		return nil, 0, err
	}
	c := newCoordinator()
	if err := runWorkers(ctx, c, dir); err != nil {
		return nil, 0, err
	}
	if counts, err = dir.result(); err != nil {
		return nil, 0, err
	}
	if !maps.Equal(counts, count(text)) {
		return nil, 0, errors.New("the result differs from that of a loop")
	}
	return counts, c.copies(), nil
}

// runWorkers runs the workers until all tasks are done, or until only the slow worker is left.
func runWorkers(ctx context.Context, c *coordinator, dir folder) error {
	transport, err := tcp.Listen("coordinator", "127.0.0.1:0", tcp.Config{Plaintext: true})
	if err != nil {
		return err
	}
	defer func() { _ = transport.Close() }()
	transport.Serve("next task", c.next)
	exits := make(chan error, workers)
	for range workers {
		worker, err := process.Start(os.Stderr, transport.Addr().String(), string(dir))
		if err != nil {
			return err
		}
		defer worker.Kill()
		go func() { exits <- worker.Wait() }()
	}
	for failed := 0; failed < workers-1; {
		select {
		case <-c.done:
			return nil
		case <-ctx.Done():
			return context.Cause(ctx)
		case err := <-exits:
			if err != nil {
				failed++
			}
		}
	}
	return fmt.Errorf("%d of %d workers have failed", workers-1, workers)
}

// injectFault kills the first worker that calls it, and makes the second one slow.
func injectFault(ctx context.Context, dir folder) error {
	switch {
	case os.Mkdir(dir.path("fault", 1), 0o700) == nil:
		self, err := os.FindProcess(os.Getpid())
		if err != nil {
			return err
		}
		return self.Kill()
	case os.Mkdir(dir.path("fault", 2), 0o700) == nil:
		select {
		case <-time.After(time.Minute):
		case <-ctx.Done():
		}
	}
	return nil
}
