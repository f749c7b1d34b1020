package main

import (
	"context"
	"errors"
	"log/slog"
	"net/url"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/server/v3/embed"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3client"

	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/raft/table"
	"github.com/parley-go/parley/server"
)

type tableStore struct {
	node *raft.Node
	db   *table.DB
	rows table.Table[[]byte]
}

func startTable(dir string) (store, error) {
	db := table.New(table.Config{MaxBytes: 3 << 30})
	s, err := server.Start(server.Config{
		Cluster: "size", Name: "a", Voters: []string{"a"}, Listen: "127.0.0.1:0", Dir: dir, Plaintext: true,
		Logger: slog.New(slog.DiscardHandler), Raft: raft.Config{StateMachine: db.StateMachine()},
	})
	if err != nil {
		return nil, err
	}
	return tableStore{s.Node, db, table.Of[[]byte](db, "t")}, nil
}

func (s tableStore) putAll(ctx context.Context, keys []string) error {
	return s.db.Atomically(ctx, func(tx *table.Tx) error {
		for _, key := range keys {
			if err := s.rows.In(tx).Put(key, value); err != nil {
				return err
			}
		}
		return nil
	})
}

func (s tableStore) put(ctx context.Context, key string) error { return s.rows.Put(ctx, key, value) }

func (s tableStore) get(ctx context.Context, key string) ([]byte, error) {
	row, err := s.rows.Get(ctx, key)
	if errors.Is(err, table.ErrNotFound) {
		return nil, nil
	}
	return row.Value, err
}

func (s tableStore) snapshot(ctx context.Context) error { return s.node.Snapshot(ctx) }

func (s tableStore) snapshots() uint64 { return s.node.Stats().Snapshots }

type etcdStore struct{ client *clientv3.Client }

func startEtcd(dir string) (store, error) {
	anyPort := []url.URL{{Scheme: "http", Host: "127.0.0.1:0"}}
	c := embed.NewConfig()
	c.Name = "a"
	c.Dir = dir
	c.LogLevel = "fatal"
	c.QuotaBackendBytes = 8 << 30
	c.InitialCluster = "a=" + anyPort[0].String()
	c.ListenPeerUrls = anyPort
	c.AdvertisePeerUrls = anyPort
	c.ListenClientUrls = nil // the client is in the process
	e, err := embed.StartEtcd(c)
	if err != nil {
		return nil, err
	}
	<-e.Server.ReadyNotify()
	return etcdStore{v3client.New(e.Server)}, nil
}

func (s etcdStore) putAll(ctx context.Context, keys []string) error {
	var puts []clientv3.Op
	for _, key := range keys {
		puts = append(puts, clientv3.OpPut(key, string(value)))
	}
	_, err := s.client.Txn(ctx).Then(puts...).Commit()
	return err
}

func (s etcdStore) put(ctx context.Context, key string) error {
	_, err := s.client.Put(ctx, key, string(value))
	return err
}

func (s etcdStore) get(ctx context.Context, key string) ([]byte, error) {
	r, err := s.client.Get(ctx, key)
	if err != nil || len(r.Kvs) == 0 {
		return nil, err
	}
	return r.Kvs[0].Value, nil
}
