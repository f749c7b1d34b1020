package tcp_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"slices"
	"time"

	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/transport"
	"github.com/parley-go/parley/transport/tcp"
)

// Clients may only propose and query. Votes and appends are one-way messages, which the certificate of
// a client does not permit. Allow also keeps them from other certificates, such as that of a removed node,
// and closes the other services. Package raft itself refuses a change of members that a client asks for.
func Example_clientsMayOnlyPropose() {
	authority, err := tcp.NewAuthority()
	if err != nil {
		log.Fatal(err)
	}
	members := []string{"a"}
	member := listenWithTLS(authority.Issue, "a", tcp.Config{
		Allow: func(peer, service string, oneWay bool) bool {
			return slices.Contains(members, peer) || service == "raft" && !oneWay
		},
	})
	defer member.Close()
	node, err := raft.Start(raft.Config{
		Transport: member, Voters: members, StateMachine: echoMachine{},
		Storage: raft.NewMemoryStorage(), // on disk: wal.Open
	})
	if err != nil {
		log.Fatal(err)
	}
	defer node.Close()

	app := listenWithTLS(authority.IssueClient, "app", tcp.Config{
		Resolve: func(string) (string, error) { return member.Addr().String(), nil },
	})
	defer app.Close()
	client, err := raft.Connect(app, members...)
	if err != nil {
		log.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	result, err := client.Propose(ctx, []byte("hello"))
	fmt.Println(string(result), err)

	_, err = app.Call(ctx, "a", "gossip", nil)
	fmt.Println(errors.Is(err, transport.ErrDenied), err)
	// Output:
	// hello <nil>
	// true transport: gossip on a: permission denied for node "app"
}

// listenWithTLS starts a node with a new certificate.
func listenWithTLS(issue func(string) (tcp.Credentials, error), name string, config tcp.Config) *tcp.Transport {
	credentials, err := issue(name)
	if err != nil {
		log.Fatal(err)
	}
	config.TLS, err = credentials.TLS()
	if err != nil {
		log.Fatal(err)
	}
	node, err := tcp.Listen(name, "127.0.0.1:0", config)
	if err != nil {
		log.Fatal(err)
	}
	return node
}

// An echoMachine answers each command with the command itself, and has no state.
type echoMachine struct{}

func (echoMachine) Apply(commands []raft.Command) error {
	for i := range commands {
		commands[i].Result = slices.Clone(commands[i].Data)
	}
	return nil
}

func (echoMachine) Snapshot() (func(io.Writer) error, error) {
	return func(io.Writer) error { return nil }, nil
}

func (echoMachine) Restore(io.Reader) error { return nil }
