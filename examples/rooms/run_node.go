package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"net/http"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/parley-go/parley/admin"
	"github.com/parley-go/parley/raft/lease"
)

type nodeConfig struct {
	listen, certificates, http, admin string
	voters                            map[string]string // their addresses by name
	drainDelay                        time.Duration
}

func parseNodeFlags(args []string) (c nodeConfig, err error) {
	flags := flag.NewFlagSet("rooms node", flag.ExitOnError)
	flags.StringVar(&c.listen, "listen", "", "`address` at which other nodes reach this one, and its name")
	flags.StringVar(&c.certificates, "certificates", "", "`directory` with the certificate that all nodes share")
	flags.StringVar(&c.http, "http", ":8080", "`address` of the API and the probes; the default listens on all interfaces, without authentication")
	flags.StringVar(&c.admin, "admin", "127.0.0.1:7070", "`address` of the status page, which needs $PARLEY_TOKEN if that is set, and is read-only otherwise")
	flags.DurationVar(&c.drainDelay, "drain-delay", 5*time.Second, "`time` between the failure of /readyz and the stop")
	voters := flags.String("leases", "", "`list` of all voters, as in a=host-a:7946,b=host-b:7946,c=host-c:7946")
	if err := parseFlags(flags, args); err != nil {
		return c, err
	}
	c.voters, err = parseVoters(*voters)
	return c, err
}

// runNode starts the parts of a node, serves until ctx ends, and closes them in reverse order.
func runNode(ctx context.Context, args []string) error {
	c, err := parseNodeFlags(args)
	if err != nil {
		return err
	}
	t, err := listen(c.listen, c.certificates, c.voters)
	if err != nil {
		return err
	}
	defer func() { _ = t.Close() }()
	db, err := openDatabase(ctx)
	if err != nil {
		return err
	}
	defer db.close()
	// A node without its database would take shards from the others, and not serve them.
	if err := db.checkTables(ctx); err != nil {
		return fmt.Errorf(`cannot read what "rooms tables" creates in PARLEY_POSTGRES: %w`, err)
	}
	leases, err := lease.Connect(t, slices.Sorted(maps.Keys(c.voters))...)
	if err != nil {
		return err
	}
	defer func() { _ = leases.Close() }()
	n, err := newNode(t, db, slog.Default())
	if err != nil {
		return err
	}
	page, err := admin.New(admin.Config{Node: t.Local(), Authorize: admin.Token(os.Getenv("PARLEY_TOKEN"))},
		admin.Check("ring", n.checkReady),
		admin.Leases("lease", leases),
		admin.Transport("network", t),
	)
	if err != nil {
		return err
	}
	return serveAndDrain(ctx, c, n, leases, page)
}

// serveAndDrain serves HTTP until ctx ends or a part fails. The node keeps its shards until its last
// request has ended.
func serveAndDrain(ctx context.Context, c nodeConfig, n *node, leases *lease.Leases, page *admin.Handler) (err error) {
	failed := make(chan error, 3) // has room for both HTTP servers and the node
	status, err := startHTTP(c.admin, page, failed)
	if err != nil {
		return fmt.Errorf("-admin: %w", err)
	}
	defer func() { _ = status.Close() }()
	mux := routes(n)
	mux.Handle("GET /healthz", page)
	mux.Handle("GET /readyz", page)
	api, err := startHTTP(c.http, mux, failed)
	if err != nil {
		return fmt.Errorf("-http: %w", err)
	}
	defer func() { _ = api.Close() }()

	owning, handOver := context.WithCancel(context.WithoutCancel(ctx))
	var owner sync.WaitGroup
	owner.Go(func() { failed <- n.runWith(owning, leases) })
	defer owner.Wait()
	defer handOver()

	select {
	case <-ctx.Done():
	case err = <-failed:
	}
	page.Drain("the node is stopping")
	time.Sleep(c.drainDelay) // until the load balancer has seen that /readyz fails
	finishing, cancel := context.WithTimeout(context.WithoutCancel(ctx), requestTimeout+time.Second)
	defer cancel()
	return errors.Join(err, api.Shutdown(finishing))
}

func startHTTP(address string, h http.Handler, failed chan<- error) (*http.Server, error) {
	listener, err := net.Listen("tcp", address)
	if err != nil {
		return nil, err
	}
	server := &http.Server{Handler: h, ReadHeaderTimeout: 10 * time.Second, ReadTimeout: 2 * requestTimeout, IdleTimeout: 2 * time.Minute}
	go func() { failed <- server.Serve(listener) }()
	return server, nil
}
