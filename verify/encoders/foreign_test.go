package encoders

// These tests store types of other modules, whose users cannot export a field or add a method.

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/oauth2"
	"google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/reflection/grpc_reflection_v1"
	"google.golang.org/protobuf/proto"

	"github.com/parley-go/parley/crdt"
	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/raft/table"
	"github.com/parley-go/parley/transport/mem"
	"github.com/parley-go/parley/vclock"
)

const (
	copyIt   = "copy what you need into a type of your own"
	encodeIt = "store a []byte with its own encoding, as from proto.Marshal"
)

var stamp = vclock.NewHybrid(vclock.HybridConfig{}).Now()

func startDB(t *testing.T) *table.DB {
	transport := must(mem.NewNetwork().Join("a"))
	t.Cleanup(func() { _ = transport.Close() })
	db := table.New(table.Config{})
	node := must(raft.Start(raft.Config{Transport: transport, Storage: raft.NewMemoryStorage(), StateMachine: db.StateMachine(), Voters: []string{"a"}}))
	t.Cleanup(func() { _ = node.Close() })
	return db
}

// requireRefused requires that a table and a register both refuse a value, and name a cure.
func requireRefused[V any](t *testing.T, db *table.DB, value V, cure string) {
	t.Helper()
	require.ErrorContains(t, table.Of[V](db, "refused").Put(t.Context(), "k", value), cure)
	register := crdt.NewLWWRegister[V]("a")
	register.Set(stamp, value)
	_, err := register.MarshalBinary()
	require.ErrorContains(t, err, cure)
}

// storeAndLoad passes a value through a table, and then through a register.
func storeAndLoad[V any](t *testing.T, db *table.DB, value V) V {
	values := table.Of[V](db, "stored")
	require.NoError(t, values.Put(t.Context(), "k", value))
	saved, loaded := crdt.NewLWWRegister[V]("a"), crdt.NewLWWRegister[V]("b")
	saved.Set(stamp, must(values.Get(t.Context(), "k")).Value)
	require.NoError(t, loaded.UnmarshalBinary(must(saved.MarshalBinary())))
	value, _ = loaded.Get()
	return value
}

func TestCureForARefusedTokenWorks(t *testing.T) {
	db := startDB(t)
	token := &oauth2.Token{AccessToken: "access", RefreshToken: "refresh", Expiry: time.Unix(1e9, 0).UTC()}
	token = token.WithExtra(map[string]any{"id_token": "id"}) // as each token from a server has
	requireRefused(t, db, token, copyIt)

	type login struct {
		Access, Refresh, ID string
		Expiry              time.Time
	}
	own := login{token.AccessToken, token.RefreshToken, token.Extra("id_token").(string), token.Expiry}
	require.Equal(t, own, storeAndLoad(t, db, own))
}

func TestCureForARefusedMessageWorks(t *testing.T) {
	t.Run("plain", func(t *testing.T) {
		testMessage(t, &grpc_health_v1.HealthCheckRequest{Service: "orders"})
	})
	t.Run("with a oneof", func(t *testing.T) {
		file := &grpc_reflection_v1.ServerReflectionRequest_FileByFilename{FileByFilename: "orders.proto"}
		testMessage(t, &grpc_reflection_v1.ServerReflectionRequest{MessageRequest: file})
	})
}

func testMessage[M proto.Message](t *testing.T, sent M) {
	db := startDB(t)
	receive := func(data []byte) M {
		received := sent.ProtoReflect().New().Interface().(M)
		require.NoError(t, proto.Unmarshal(data, received))
		return received
	}
	received := receive(must(proto.Marshal(sent)))
	requireRefused(t, db, received, encodeIt)

	loaded := receive(storeAndLoad(t, db, must(proto.Marshal(received))))
	require.True(t, proto.Equal(sent, loaded))
}
