// Package pbft_test checks the histories of pbft nodes that run in real processes.
package pbft_test

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"crypto/sha256"
	"fmt"
	"io"
	"log"
	"os"
	"path/filepath"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/parley-go/parley/pbft"
	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/raft/wal"
	"github.com/parley-go/parley/transport/tcp"
)

var members = []string{"a", "b", "c", "d"}

// The test starts this program again, for each node.
func TestMain(m *testing.M) {
	if len(os.Args) == 5 && os.Args[1] == "serve" {
		if err := serve(os.Args[2], os.Args[3], os.Args[4]); err != nil {
			log.Fatal(err)
		}
		return
	}
	goleak.VerifyTestMain(m)
}

// A register holds the last command. The result is the one before it, so that a command that is
// lost or applied twice shows in the history.
type register struct {
	value []byte
	lie   string // added to all results
}

func (r *register) Apply(commands []raft.Command) error {
	for i, c := range commands {
		commands[i].Result, r.value = append(bytes.Clone(r.value), r.lie...), bytes.Clone(c.Data)
	}
	return nil
}

func (r *register) Query(context.Context, []byte) ([]byte, error) {
	return append(bytes.Clone(r.value), r.lie...), nil
}

func (r *register) Snapshot() (func(io.Writer) error, error) {
	value := r.value
	return func(w io.Writer) error { _, err := w.Write(value); return err }, nil
}

func (r *register) Restore(from io.Reader) (err error) {
	r.value, err = io.ReadAll(from)
	return err
}

func keyOf(name string) ed25519.PrivateKey {
	seed := sha256.Sum256([]byte(name))
	return ed25519.NewKeyFromSeed(seed[:])
}

func group() pbft.Group {
	public := func(names ...string) map[string]ed25519.PublicKey {
		keys := map[string]ed25519.PublicKey{}
		for _, name := range names {
			keys[name] = keyOf(name).Public().(ed25519.PublicKey)
		}
		return keys
	}
	return pbft.Group{Name: "register", Members: public(members...), Clients: public("client")}
}

// listen takes a free port, which the others find in a file.
func listen(dir, name string) (*tcp.Transport, error) {
	t, err := tcp.Listen(name, "127.0.0.1:0", tcp.Config{
		Plaintext: true, MaxBackoff: 100 * time.Millisecond,
		Resolve: func(name string) (string, error) {
			addr, err := os.ReadFile(filepath.Join(dir, name+".addr"))
			return string(addr), err
		},
	})
	if err != nil {
		return nil, err
	}
	return t, os.WriteFile(filepath.Join(dir, name+".addr"), []byte(t.Addr().String()), 0o600)
}

// serve prints a line when the node is ready, and runs until its standard input ends.
func serve(dir, name, lie string) error {
	t, err := listen(dir, name)
	if err != nil {
		return err
	}
	storage, err := wal.Open(filepath.Join(dir, name), wal.Config{SegmentSize: 16 << 10})
	if err != nil {
		return err
	}
	node, err := pbft.Start(pbft.Config{
		Group: group(), Key: keyOf(name), Transport: t, Storage: storage, StateMachine: &register{lie: lie},
		Timeout: 200 * time.Millisecond, CheckpointBatches: 10,
	})
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	if err := node.Ready(ctx); err != nil {
		return err
	}
	fmt.Println(node.Stats().Transfers)
	_, err = io.Copy(io.Discard, os.Stdin)
	return err
}
