package server_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"

	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/server"
)

// hooks returns the functions with which a framework starts and stops s. If s fails, they call
// shutdown, and onStop returns the failure.
func hooks(s *server.Server, shutdown func() error) (onStart, onStop func(context.Context) error) {
	running, stop := context.WithCancel(context.Background()) // the context of a start hook ends too soon
	result := make(chan error, 1)
	onStart = func(context.Context) error {
		go func() {
			err := s.Run(running)
			if running.Err() == nil {
				err = errors.Join(err, shutdown())
			}
			result <- err
		}()
		return nil
	}
	onStop = func(ctx context.Context) error {
		stop()
		select {
		case err := <-result:
			return err
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return onStart, onStop
}

// A framework with start and stop hooks has to call Run, because only Run stops a server that has
// failed. With go.uber.org/fx:
//
//	fx.Provide(server.Start),
//	fx.Invoke(func(s *server.Server, lifecycle fx.Lifecycle, app fx.Shutdowner) {
//		onStart, onStop := hooks(s, func() error { return app.Shutdown(fx.ExitCode(1)) })
//		lifecycle.Append(fx.Hook{OnStart: onStart, OnStop: onStop})
//	}),
//	fx.StopTimeout(time.Minute), // for DrainDelay, running requests and the handover
//
// The state machine counter is that of the package example.
func ExampleServer_Run_hooks() {
	dir, err := os.MkdirTemp("", "counter") // for this example; a service keeps its directory
	if err != nil {
		log.Fatal(err)
	}
	defer os.RemoveAll(dir)
	s, err := server.Start(server.Config{
		Cluster: "counter", Name: "a", Voters: []string{"a"}, Dir: dir, Listen: "127.0.0.1:0",
		Plaintext: true, // for this example; otherwise Certificates
		Raft:      raft.Config{StateMachine: &counter{}},
	})
	if err != nil {
		panic(err)
	}

	// The rest stands for the framework, and for a task that fails.
	shuttingDown := make(chan struct{})
	onStart, onStop := hooks(s, func() error {
		close(shuttingDown)
		return nil
	})
	fmt.Println("start:", onStart(context.Background()))
	s.Go(func(context.Context) error { return errors.New("the consumer has failed") })
	<-shuttingDown
	fmt.Println("stop:", onStop(context.Background()))
	// Output:
	// start: <nil>
	// stop: the consumer has failed
}
