package main

import (
	"context"
	"fmt"
	"os"
	"strconv"

	"github.com/parley-go/parley/transport/tcp"
)

// work runs a worker. It asks the coordinator for one task after the other.
func work(ctx context.Context, coordinatorAddress string, dir folder) error {
	resolve := func(string) (string, error) { return coordinatorAddress, nil }
	transport, err := tcp.Listen(fmt.Sprint("worker-", os.Getpid()), "127.0.0.1:0", tcp.Config{Plaintext: true, Resolve: resolve})
	if err != nil {
		return err
	}
	defer func() { _ = transport.Close() }()
	var finished []byte
	for {
		next, err := transport.Call(ctx, "coordinator", "next task", finished)
		if ctx.Err() != nil {
			return nil
		}
		if err != nil || len(next) == 0 {
			return err
		}
		task, err := strconv.Atoi(string(next))
		if err != nil {
			return err
		}
		if err := injectFault(ctx, dir); err != nil {
			return err
		}
		if err := dir.runTask(task); err != nil {
			return fmt.Errorf("task %d: %w", task, err)
		}
		finished = next
	}
}
