package main

import (
	"context"
	"crypto/ed25519"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"time"

	"github.com/parley-go/parley/examples/internal/process"
	"github.com/parley-go/parley/pbft"
	"github.com/parley-go/parley/transport/tcp"
)

// writeIdentities makes all keys. In real life each party makes its own, and shows it to nobody.
func writeIdentities(dir string, banks []string) error {
	authority, err := tcp.NewAuthority()
	if err != nil {
		return err
	}
	group := pbft.Group{Name: "ledger", Members: map[string]ed25519.PublicKey{}, Clients: map[string]ed25519.PublicKey{}}
	keys := map[string]ed25519.PrivateKey{}
	if group.Clients["client"], keys["client"], err = ed25519.GenerateKey(nil); err != nil {
		return err
	}
	for _, name := range banks {
		if group.Members[name], keys[name], err = ed25519.GenerateKey(nil); err != nil {
			return err
		}
	}
	for name, key := range keys {
		issue := authority.Issue
		if _, isClient := group.Clients[name]; isClient {
			issue = authority.IssueClient
		}
		credentials, err := issue(name)
		if err != nil {
			return err
		}
		if err := writeJSON(filepath.Join(dir, name+".json"), identity{group, key, credentials}); err != nil {
			return err
		}
	}
	return nil
}

// start runs this program again, as a bank.
func (d *demo) start(name string, lies bool) error {
	p, err := process.Start(os.Stderr, "serve", d.dir, name, strconv.FormatBool(lies))
	if err != nil {
		return err
	}
	d.processes[name] = p
	return nil
}

func (d *demo) kill(name string) {
	d.processes[name].Kill()
	delete(d.processes, name)
}

func (d *demo) killAll() {
	for name := range d.processes {
		d.kill(name)
	}
}

// ready waits until a bank has started and caught up.
func (d *demo) ready(ctx context.Context, name string) (r report, err error) {
	for {
		response, err := d.transport.Call(ctx, name, "report", nil)
		if err == nil {
			err = json.Unmarshal(response, &r)
			return r, err
		}
		select {
		case <-time.After(20 * time.Millisecond):
		case <-d.processes[name].Exited():
			return r, fmt.Errorf("bank %s has ended: %w", name, err)
		case <-ctx.Done():
			return r, fmt.Errorf("bank %s is not ready: %w", name, err)
		}
	}
}
