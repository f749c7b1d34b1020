// Peer is built with release 2. It serves a log, or uses that of another process.
package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"os"

	"github.com/parley-go/parley/pubsub"
	"github.com/parley-go/parley/retry"
	"github.com/parley-go/parley/transport/tcp"
)

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func main() {
	role, argument := os.Args[1], os.Args[2]
	node, err := tcp.Listen(role, "127.0.0.1:0", tcp.Config{Plaintext: true, Resolve: func(string) (string, error) { return argument, nil }})
	check(err)
	if role == "broker" {
		broker, err := pubsub.OpenLog(argument, pubsub.LogConfig{SegmentSize: 64 << 10})
		check(err)
		_, err = pubsub.Serve(node, broker)
		check(err)
		fmt.Println(node.Addr())
		_, _ = io.Copy(io.Discard, os.Stdin) // until the test ends
		return
	}
	client, err := pubsub.Connect(node, "broker")
	check(err)
	use(client)
}

// use makes each kind of request, and prints what it receives.
func use(client *pubsub.Client) {
	ctx := context.Background()
	_, err := client.Append(ctx, "old", "key", []byte("value"))
	check(err)
	for m, err := range client.Read(ctx, "old", nil) {
		check(err)
		fmt.Println("read", string(m.Value))
	}
	for _, redeliver := range []bool{true, false} {
		consuming, cancel := context.WithCancel(ctx)
		_ = client.Consume(consuming, "old", pubsub.Group{Name: "g"}, func(context.Context, pubsub.Message) error {
			cancel()
			return retry.Permanent(errors.New("poison"))
		})
		status, err := client.Status(ctx, "old", "g")
		check(err)
		for d, err := range client.DeadLetters(ctx, "old", "g") {
			check(err)
			fmt.Println(status.DeadLetters, d.Reason)
			if redeliver {
				check(d.Redeliver(ctx))
			} else {
				check(d.Discard(ctx))
			}
		}
	}
	check(client.DeleteGroup(ctx, "old", "g"))
}
