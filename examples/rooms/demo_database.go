package main

import (
	"context"
	"errors"
	"maps"
	"sync"

	"github.com/parley-go/parley/raft/lease"
	"github.com/parley-go/parley/transport"
)

// A standInDatabase replaces a real database in the demo and the tests. It keeps everything in memory.
type standInDatabase struct {
	mu     sync.Mutex
	tokens [shardCount]lease.Guard
	rooms  [shardCount]map[string]room
}

func (db *standInDatabase) load(_ context.Context, shard int, token lease.Token) (map[string]room, error) {
	db.mu.Lock()
	defer db.mu.Unlock()
	if err := db.tokens[shard].Check(token); err != nil {
		return nil, err
	}
	return maps.Clone(db.rooms[shard]), nil
}

func (db *standInDatabase) save(_ context.Context, shard int, token lease.Token, changed map[string]room) error {
	db.mu.Lock()
	defer db.mu.Unlock()
	if err := db.tokens[shard].Check(token); err != nil {
		return err
	}
	if db.rooms[shard] == nil {
		db.rooms[shard] = map[string]room{}
	}
	maps.Copy(db.rooms[shard], changed)
	return nil
}

// stored returns the rooms of all shards.
func (db *standInDatabase) stored() map[string]room {
	db.mu.Lock()
	defer db.mu.Unlock()
	all := map[string]room{}
	for _, rooms := range db.rooms {
		maps.Copy(all, rooms)
	}
	return all
}

// errRemoteFenced carries lease.ErrFenced from the demo to its nodes.
const errRemoteFenced = transport.Code("fenced")

type query struct {
	Save    bool
	Shard   int
	Token   lease.Token
	Changed map[string]room
}

func serveDatabase(t transport.Transport, db database) {
	serveJSON(t, "database", func(ctx context.Context, q query) (rooms map[string]room, err error) {
		if q.Save {
			err = db.save(ctx, q.Shard, q.Token, q.Changed)
		} else {
			rooms, err = db.load(ctx, q.Shard, q.Token)
		}
		if errors.Is(err, lease.ErrFenced) {
			return nil, errRemoteFenced
		}
		return rooms, err
	})
}

// A remoteDatabase is the client of serveDatabase.
type remoteDatabase struct {
	transport transport.Transport
	server    string
}

func (db remoteDatabase) load(ctx context.Context, shard int, token lease.Token) (map[string]room, error) {
	return db.send(ctx, query{Shard: shard, Token: token})
}

func (db remoteDatabase) save(ctx context.Context, shard int, token lease.Token, changed map[string]room) error {
	_, err := db.send(ctx, query{Save: true, Shard: shard, Token: token, Changed: changed})
	return err
}

func (db remoteDatabase) send(ctx context.Context, q query) (map[string]room, error) {
	rooms, err := callJSON[map[string]room](ctx, db.transport, db.server, "database", q)
	if errors.Is(err, errRemoteFenced) {
		return nil, lease.ErrFenced
	}
	return rooms, err
}
