package indexes

import (
	"context"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/stretchr/testify/require"
)

const (
	schema = `
		CREATE TABLE users (id text PRIMARY KEY, tenant text, email text UNIQUE, created timestamptz, logins int, note text);
		CREATE INDEX ON users (tenant, created)`
	selectUsers = "SELECT tenant, email, created, logins, note FROM users "
)

// A postgres is a primary with its standbys.
type postgres struct {
	name     string   // with the major version
	urls     []string // that of the primary is first
	workload *workload
}

// startPostgres returns when all servers have the rows. They end with the benchmark.
func startPostgres(b *testing.B, rows int) postgres {
	users := population(rows)
	p := postgres{urls: startServers(b), workload: &workload{population: users, processes: 1}}
	conn := connect(b, p.urls[0])
	defer conn.Close(b.Context())
	major, _, _ := strings.Cut(conn.PgConn().ParameterStatus("server_version"), ".")
	p.name = "postgres" + major
	_, err := conn.Exec(b.Context(), schema)
	require.NoError(b, err)
	columns := []string{"id", "tenant", "email", "created", "logins", "note"}
	_, err = conn.CopyFrom(b.Context(), pgx.Identifier{"users"}, columns, pgx.CopyFromSlice(rows, func(n int) ([]any, error) {
		u := users.newUser(n)
		return []any{idOf(n), u.Tenant, u.Email, u.Created, u.Logins, u.Note}, nil
	}))
	require.NoError(b, err)
	p.settle(b)
	return p
}

func connect(b *testing.B, url string) *pgx.Conn {
	conn, err := pgx.Connect(b.Context(), url)
	require.NoError(b, err)
	return conn
}

// settle gives the planner its statistics, leaves autovacuum nothing to do during the next run, and
// lets the standbys catch up.
func (p postgres) settle(b *testing.B) {
	conn := connect(b, p.urls[0])
	defer conn.Close(b.Context())
	_, err := conn.Exec(b.Context(), "VACUUM ANALYZE users")
	require.NoError(b, err)
	await(b, p.urls[0], "SELECT count(*) = 2 FROM pg_stat_replication WHERE sync_state = 'quorum' AND replay_lsn >= pg_current_wal_flush_lsn()")
}

func (p postgres) processes(b *testing.B) []int {
	ids := []int{os.Getpid()}
	for _, url := range p.urls {
		var more []int
		conn := connect(b, url)
		err := conn.QueryRow(b.Context(), "SELECT array_agg(pid) FROM pg_stat_activity WHERE pid <> pg_backend_pid()").Scan(&more)
		require.NoError(b, err)
		require.NoError(b, conn.Close(b.Context()))
		ids = append(ids, more...)
	}
	return ids
}

// A pool is the side of PostgreSQL. It sends all calls to the primary.
type pool struct {
	postgres
	conns *pgxpool.Pool
}

// withPool returns when all connections are open.
func (p postgres) withPool(b *testing.B, size int) pool {
	conns, err := pgxpool.New(b.Context(), fmt.Sprintf("%s&pool_max_conns=%d&pool_min_conns=%[2]d", p.urls[0], size))
	require.NoError(b, err)
	b.Cleanup(conns.Close)
	for range size {
		conn, err := conns.Acquire(b.Context())
		require.NoError(b, err)
		defer conn.Release()
	}
	return pool{p, conns}
}

func (p pool) run(b *testing.B, j job) outcome {
	// A context that can end would cost pgx some work in each call. The members have none either.
	result, err := p.workload.run(context.Background(), p, j)
	require.NoError(b, err)
	return result
}

func scanUser(row pgx.Row) (u user, err error) {
	err = row.Scan(&u.Tenant, &u.Email, &u.Created, &u.Logins, &u.Note)
	return u, err
}

func (p pool) byEmail(ctx context.Context, email string) (user, error) {
	return scanUser(p.conns.QueryRow(ctx, selectUsers+"WHERE email = $1", email))
}

var selectNewest = fmt.Sprint(selectUsers, "WHERE tenant = $1 ORDER BY created DESC LIMIT ", pageSize)

func (p pool) newest(ctx context.Context, tenant string) ([]user, error) {
	rows, err := p.conns.Query(ctx, selectNewest, tenant)
	if err != nil {
		return nil, err
	}
	return pgx.AppendRows(make([]user, 0, pageSize), rows, func(row pgx.CollectableRow) (user, error) { return scanUser(row) })
}

func (p pool) countLogin(ctx context.Context, id string) error {
	done, err := p.conns.Exec(ctx, "UPDATE users SET logins = logins + 1 WHERE id = $1", id)
	if err == nil && done.RowsAffected() != 1 {
		return fmt.Errorf("%s is missing", id)
	}
	return err
}

func (p pool) insert(ctx context.Context, id string, u user) error {
	_, err := p.conns.Exec(ctx, "INSERT INTO users VALUES ($1, $2, $3, $4, $5, $6)", id, u.Tenant, u.Email, u.Created, u.Logins, u.Note)
	return err
}
