package indexes

import (
	"context"
	"encoding/gob"
	"errors"
	"fmt"
	"io"
	"log"
	"log/slog"
	"net"
	"os"
	"testing"
	"time"

	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/raft/table"
	"github.com/parley-go/parley/server"
)

// memberVariable makes the test program run as a member.
const memberVariable = "BENCH_INDEXES_MEMBER"

var voters = []string{"a", "b", "c"}

func TestMain(m *testing.M) {
	if os.Getenv(memberVariable) == "" {
		m.Run()
	} else if err := runMember(context.Background()); err != nil {
		log.Fatal(err)
	}
}

// A memberConfig is the first input of a member. Jobs follow, and it answers each with an outcome.
type memberConfig struct {
	Number int // in voters
	Seeds  []string
	Dir    string
	Users  population
}

// runMember serves the jobs on the standard input until that ends. It inherits its listener.
func runMember(ctx context.Context) error {
	in := gob.NewDecoder(os.Stdin)
	var config memberConfig
	if err := in.Decode(&config); err != nil {
		return err
	}
	listener, err := net.FileListener(os.NewFile(3, "listener"))
	if err != nil {
		return err
	}
	t := newTables()
	s, err := server.Start(server.Config{
		Cluster: "bench", Name: voters[config.Number], Listener: listener, Seeds: config.Seeds, Voters: voters, Dir: config.Dir,
		Plaintext: true, Logger: slog.New(slog.DiscardHandler), Raft: raft.Config{StateMachine: t.db.StateMachine()},
	})
	if err != nil {
		return err
	}
	defer s.Close()
	if err := t.prepare(ctx, s, config); err != nil {
		return err
	}
	return t.serveJobs(ctx, in, &workload{population: config.Users, process: config.Number, processes: len(voters)})
}

// prepare waits for the cluster. The first member starts it, and fills the table.
func (t tables) prepare(ctx context.Context, s *server.Server, config memberConfig) error {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Minute)
	defer cancel()
	if config.Number > 0 {
		return s.Node.Ready(ctx)
	}
	if err := s.StartNewCluster(); err != nil {
		return err
	}
	return t.fill(ctx, config.Users)
}

func (t tables) serveJobs(ctx context.Context, in *gob.Decoder, w *workload) error {
	out := gob.NewEncoder(os.Stdout)
	for {
		var j job
		switch err := in.Decode(&j); {
		case errors.Is(err, io.EOF):
			return nil
		case err != nil:
			return err
		}
		s := t
		if j.Local {
			s = t.local()
		}
		result, err := w.run(ctx, s, j)
		if err != nil {
			return err
		}
		if err := out.Encode(result); err != nil {
			return err
		}
	}
}

// tables is the store of one member.
type tables struct {
	db      *table.DB
	users   table.Table[user]
	emails  table.Index[user, string]
	tenants table.Index2[user, string, time.Time]
	isLocal bool
}

func newTables() tables {
	db := table.New(table.Config{MaxBytes: 1<<31 - 1})
	users := table.Of[user](db, "users")
	return tables{
		db:      db,
		users:   users,
		emails:  table.Unique(users, func(u *user) *string { return &u.Email }),
		tenants: table.By2(users, func(u *user) (*string, *time.Time) { return &u.Tenant, &u.Created }),
	}
}

func (t tables) local() tables {
	t.isLocal = true
	return t
}

func (t tables) fill(ctx context.Context, users population) error {
	const batch = 500
	for first := 0; first < int(users); first += batch {
		err := t.db.Atomically(ctx, func(tx *table.Tx) error {
			for n := first; n < min(first+batch, int(users)); n++ {
				if err := t.users.In(tx).Put(idOf(n), users.newUser(n)); err != nil {
					return err
				}
			}
			return nil
		})
		if err != nil {
			return err
		}
	}
	return nil
}

func (t tables) byEmail(ctx context.Context, email string) (user, error) {
	rows := t.emails.Is(email)
	if t.isLocal {
		rows = rows.Local()
	}
	row, err := rows.Get(ctx)
	return row.Value, err
}

func (t tables) newest(ctx context.Context, tenant string) ([]user, error) {
	rows := t.tenants.Is(tenant).Reverse()
	if t.isLocal {
		rows = rows.Local()
	}
	page := make([]user, 0, pageSize)
	for row, err := range rows.Scan(ctx, "") {
		if err != nil {
			return nil, err
		}
		page = append(page, row.Value)
		if len(page) == pageSize {
			break
		}
	}
	return page, nil
}

func (t tables) countLogin(ctx context.Context, id string) error {
	_, err := t.users.Update(ctx, id, func(u *user, found bool) error {
		if !found {
			return fmt.Errorf("%s is missing", id)
		}
		u.Logins++
		return nil
	})
	return err
}

func (t tables) insert(ctx context.Context, id string, u user) error { return t.users.Put(ctx, id, u) }
