package main

import (
	"context"
	"errors"
	"flag"
	"io"
	"os"

	"github.com/parley-go/parley/admin"
	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/server"
)

// runVoter stores the leases until ctx ends. Package server brings the flags, the log on disk, the
// probes, and the wait for an operator before an empty cluster begins.
func runVoter(ctx context.Context, args []string) error {
	config := server.Config{Cluster: clusterName, Raft: raft.Config{StateMachine: noState{}}, VerifyName: verifyName}
	flags := flag.NewFlagSet("rooms voter", flag.ExitOnError)
	config.RegisterFlags(flags)
	httpAddress := flags.String("http", ":8080", "`address` of the probes; the default listens on all interfaces, without authentication")
	adminAddress := flags.String("admin", "127.0.0.1:7070", "`address` of the status page, which needs $PARLEY_TOKEN if that is set, and is read-only otherwise")
	if err := parseFlags(flags, args); err != nil {
		return err
	}
	s, err := server.Start(config)
	if err != nil {
		return err
	}
	page, err := admin.New(admin.Config{Node: s.Transport.Local(), Authorize: admin.Token(os.Getenv("PARLEY_TOKEN"))},
		admin.Raft("state", s.Node),
		admin.Leases("lease", s.Leases),
		admin.Gossip("members", s.Cluster),
		admin.Transport("network", s.Transport),
	)
	if err != nil {
		return errors.Join(err, s.Close())
	}
	s.Serve(*adminAddress, page)
	s.Serve(*httpAddress, nil) // answers /healthz and /readyz
	return s.Run(ctx)
}

// noState is the state machine of a server that has only leases.
type noState struct{}

func (noState) Apply([]raft.Command) error { return nil }
func (noState) Restore(io.Reader) error    { return nil }

func (noState) Snapshot() (func(io.Writer) error, error) {
	return func(io.Writer) error { return nil }, nil
}
