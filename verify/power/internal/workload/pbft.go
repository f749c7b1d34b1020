package workload

import (
	"context"
	"crypto/ed25519"
	"crypto/sha256"
	"path/filepath"

	"github.com/parley-go/parley/pbft"
	"github.com/parley-go/parley/raft/wal"
	"github.com/parley-go/parley/transport/mem"
)

// startPBFT starts four members on one disk, so that they lose power together.
func startPBFT(dir string, opened *closers) (proposeFunc, error) {
	const clientName = "client"
	members := []string{"a", "b", "c", "d"}
	group := pbft.Group{Name: "power", Members: publicKeys(members...), Clients: publicKeys(clientName)}
	network := mem.NewNetwork()
	for _, name := range members {
		if err := startMember(dir, name, group, network, opened); err != nil {
			return nil, err
		}
	}
	endpoint, err := network.Join(clientName)
	if err != nil {
		return nil, err
	}
	opened.add(endpoint)
	client, err := pbft.Connect(endpoint, group, privateKey(clientName))
	if err != nil {
		return nil, err
	}
	opened.add(client)
	return func(ctx context.Context, command []byte) ([]byte, error) {
		receipt, err := client.Propose(ctx, command)
		return receipt.Result, err
	}, nil
}

func startMember(dir, name string, group pbft.Group, network *mem.Network, opened *closers) error {
	log, err := openWAL(filepath.Join(dir, name), wal.Config{SegmentSize: 8 << 10}, opened)
	if err != nil {
		return err
	}
	endpoint, err := network.Join(name)
	if err != nil {
		return err
	}
	opened.add(endpoint)
	node, err := pbft.Start(pbft.Config{
		Group:             group,
		Key:               privateKey(name),
		Transport:         endpoint,
		Storage:           log,
		StateMachine:      new(counterMachine),
		CheckpointBatches: 4,
	})
	if err != nil {
		return err
	}
	opened.add(node)
	return nil
}

// privateKey returns the same key in every process.
func privateKey(name string) ed25519.PrivateKey {
	seed := sha256.Sum256([]byte(name))
	return ed25519.NewKeyFromSeed(seed[:])
}

func publicKeys(names ...string) map[string]ed25519.PublicKey {
	keys := map[string]ed25519.PublicKey{}
	for _, name := range names {
		keys[name] = privateKey(name).Public().(ed25519.PublicKey)
	}
	return keys
}
