// Command shop is a service to copy. It takes orders and payments, with only PostgreSQL beside it.
// Run any number of replicas. They need no disk, and do not talk to each other.
//
//	go -C examples run ./shop demo   # three replicas go through faults, and the books stay right
//
// Read api.go, orders.go, provider.go and outbox.go, in this order. README.md shows how to copy
// the shop.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"log"
	"log/slog"
	"net"
	"net/http"
	"os"
	"os/signal"
	"sync"
	"syscall"
	"time"

	"github.com/jackc/pgx/v5/pgxpool"
)

func main() {
	runDemoIfAsked() // delete this line in your copy
	if err := run(); err != nil {
		log.Fatal(err)
	}
}

func run() error {
	listen := flag.String("listen", "localhost:8080", "`address` of the API")
	providerURL := flag.String("provider", "", "`URL` of the payment provider")
	flag.Parse()
	if flag.NArg() > 0 {
		return fmt.Errorf("unexpected argument %q: see -h", flag.Arg(0))
	}
	databaseURL := os.Getenv("PARLEY_POSTGRES")
	if databaseURL == "" {
		return errors.New("set PARLEY_POSTGRES to a URL such as postgres://user:password@localhost/shop")
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	db, err := pgxpool.New(ctx, databaseURL)
	if err != nil {
		return fmt.Errorf("PARLEY_POSTGRES: %w", err)
	}
	defer db.Close()
	return serve(ctx, db, *listen, *providerURL)
}

// serve runs one replica until ctx ends, and then finishes the running requests.
func serve(ctx context.Context, db *pgxpool.Pool, listen, providerURL string) error {
	s, err := newShop(db, providerURL)
	if err != nil {
		return err
	}
	check, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	if _, err := db.Exec(check, `SELECT FROM orders, outbox LIMIT 0`); err != nil {
		return fmt.Errorf("cannot read the tables of schema.sql in PARLEY_POSTGRES: %w", err)
	}
	listener, err := net.Listen("tcp", listen)
	if err != nil {
		return err
	}
	slog.Info("the shop takes orders", "address", listener.Addr())
	mux := http.NewServeMux()
	mux.HandleFunc("POST /orders", s.handleOrder)
	mux.HandleFunc("GET /healthz", handleHealth)
	server := &http.Server{Handler: mux, ReadTimeout: 10 * time.Second, WriteTimeout: 20 * time.Second, IdleTimeout: 2 * time.Minute}
	failed := make(chan error, 1)
	go func() { failed <- server.Serve(listener) }()

	var jobs sync.WaitGroup
	defer jobs.Wait()
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	jobs.Go(func() { poll(ctx, "relay", 250*time.Millisecond, s.relay) })
	jobs.Go(func() { poll(ctx, "resume", 250*time.Millisecond, s.resume) })
	jobs.Go(func() { poll(ctx, "prune", time.Minute, s.prune) })
	select {
	case err := <-failed:
		return err
	case <-ctx.Done():
		return server.Shutdown(context.Background()) // each request has a deadline
	}
}

// poll repeats step until ctx ends. It pauses after an error, and if step has found no work.
func poll(ctx context.Context, job string, pause time.Duration, step func(context.Context) (found bool, err error)) {
	for ctx.Err() == nil {
		stepCtx, cancel := context.WithTimeout(ctx, 10*time.Second)
		found, err := step(stepCtx)
		cancel()
		if err != nil && ctx.Err() == nil {
			slog.Warn("a background job has failed", "job", job, "err", err)
		}
		if err != nil || !found {
			select {
			case <-time.After(pause):
			case <-ctx.Done():
			}
		}
	}
}
