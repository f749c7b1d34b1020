package main

import (
	"context"
	"crypto/rand"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/jackc/pgx/v5/pgxpool"
)

// A demoSchema has the tables of one demo or test, in the database of PARLEY_POSTGRES.
type demoSchema struct {
	name string
	postgres
}

// schemaConfig configures pools that see only one schema.
func schemaConfig(name string) (*pgxpool.Config, error) {
	config, err := pgxpool.ParseConfig(os.Getenv("PARLEY_POSTGRES"))
	if err != nil {
		return nil, fmt.Errorf("PARLEY_POSTGRES: %w", err)
	}
	config.MaxConns = 4 // the default grows with the processors, and can exceed the server's limit
	config.ConnConfig.RuntimeParams["search_path"] = name
	return config, nil
}

func openSchema(ctx context.Context, name string) (postgres, error) {
	config, err := schemaConfig(name)
	if err != nil {
		return postgres{}, err
	}
	return newPostgres(ctx, config)
}

func createSchema(ctx context.Context) (*demoSchema, error) {
	name := "rooms_demo_" + strings.ToLower(rand.Text()[:10])
	// Ctrl-C must not interrupt the statement, which could then commit unnoticed.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 30*time.Second)
	defer cancel()
	db, err := openSchema(ctx, name)
	if err != nil {
		return nil, err
	}
	if _, err := db.saves.Exec(ctx, "CREATE SCHEMA "+name+";"+schema); err != nil {
		db.close()
		return nil, fmt.Errorf("cannot create a schema in PARLEY_POSTGRES: %w", err)
	}
	return &demoSchema{name, db}, nil
}

// stored returns the rooms of all shards.
func (s *demoSchema) stored(ctx context.Context) (map[string]room, error) {
	return scanRooms(s.loads.Query(ctx, `SELECT name, state FROM rooms`))
}

// drop also closes the pools. It takes no context, because it must work after Ctrl-C.
func (s *demoSchema) drop() error {
	defer s.close()
	ctx, cancel := context.WithTimeout(context.Background(), 30*time.Second)
	defer cancel()
	if _, err := s.saves.Exec(ctx, "DROP SCHEMA "+s.name+" CASCADE"); err != nil {
		return fmt.Errorf("cannot drop the schema %s: %w", s.name, err)
	}
	return nil
}
