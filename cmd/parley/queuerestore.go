package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"

	"github.com/parley-go/parley/internal/ops/adminapi"
	"github.com/parley-go/parley/pubsub"
)

func (a *app) restoreQueue(ctx context.Context, args []string) error {
	backup := a.stdin
	if args[0] != "-" {
		file, err := os.Open(args[0])
		if err != nil {
			return err
		}
		defer file.Close()
		defer context.AfterFunc(ctx, func() { _ = file.Close() })() // ends a read from a pipe
		backup = file
	}
	var read byteCounter
	stop := a.showProgress(ctx, func(context.Context) string { return "restored " + adminapi.Bytes(read.Load()) })
	err := pubsub.RestoreLog(ctx, args[1], io.TeeReader(backup, &read))
	if stop(); errors.Is(err, pubsub.ErrLocked) {
		return fmt.Errorf("%w: stop the node first", err)
	} else if err != nil {
		return err
	}
	return a.printResult(fmt.Sprintf("%s has the backup of %s.", args[1], adminapi.Bytes(read.Load())))
}
