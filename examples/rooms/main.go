// Command rooms gives each key one owner, on nodes that come and go. The keys could be game rooms or
// documents. A ring chooses the owner, a lease makes it the only one, and the lease's fencing token
// protects the database from an earlier owner.
//
//	go -C examples run ./rooms   # scales up, rolls out and kills a node, while clients send requests
//
// Read room.go, shard.go, node.go and route.go first. README.md says which files to copy, how to run
// them on PostgreSQL, and when to choose the example shards instead.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"log"
	"os"
	"os/signal"
	"syscall"
)

const (
	clusterName = "rooms"

	usage = `The commands are:
  rooms tables   creates the tables in the database of $PARLEY_POSTGRES
  rooms voter    runs one of the three processes that store the leases
  rooms node     runs a node, which owns rooms and serves HTTP`
)

var commands = map[string]func(ctx context.Context, args []string) error{
	"tables": createTables,
	"voter":  runVoter,
	"node":   runNode,
}

func main() {
	runDemoIfAsked() // delete this line in your copy
	if err := runCommand(context.Background(), os.Args[1:]); err != nil {
		log.Fatal(err)
	}
}

// runCommand cancels the context of the command on Ctrl-C or SIGTERM.
func runCommand(ctx context.Context, args []string) error {
	if !isCommand(args) {
		return fmt.Errorf("the first argument must be a command\n%s", usage)
	}
	ctx, stop := signal.NotifyContext(ctx, os.Interrupt, syscall.SIGTERM)
	defer stop()
	return commands[args[0]](ctx, args[1:])
}

func isCommand(args []string) bool { return len(args) > 0 && commands[args[0]] != nil }

func parseFlags(flags *flag.FlagSet, args []string) error {
	if err := flags.Parse(args); err != nil {
		return err
	}
	if flags.NArg() > 0 {
		return fmt.Errorf("unexpected argument %q: see -h", flags.Arg(0))
	}
	return nil
}

func createTables(ctx context.Context, args []string) error {
	if err := parseFlags(flag.NewFlagSet("rooms tables", flag.ExitOnError), args); err != nil {
		return err
	}
	db, err := openDatabase(ctx)
	if err != nil {
		return err
	}
	defer db.close()
	_, err = db.saves.Exec(ctx, schema)
	return err
}

// openDatabase takes the URL from the environment, because other users can read a command line.
func openDatabase(ctx context.Context) (postgres, error) {
	url := os.Getenv("PARLEY_POSTGRES")
	if url == "" {
		return postgres{}, errors.New("set PARLEY_POSTGRES to a URL such as postgres://user:password@localhost/rooms")
	}
	return openPostgres(ctx, url)
}
