//go:build !at_e629415 && !at_0300146

package main

import (
	"bytes"
	"crypto/ed25519"
	"encoding/json"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"github.com/parley-go/parley/crdt"
	"github.com/parley-go/parley/crdt/replicate"
	"github.com/parley-go/parley/pbft"
	"github.com/parley-go/parley/quorum"
)

func init() {
	kinds["crdt/replicate"] = kind{writeCarts, readCarts}
	kinds["pbft"] = kind{writeLedger, readLedger}
	kinds["quorum/export"] = kind{writeExport, readExport}
}

func hasSnapshot(folder string) bool { return len(must(filepath.Glob(folder+"/*.snap"))) > 0 }

type cart = *crdt.ORSet[string]

func startCarts(name string) *replicate.Store[cart] {
	return must(replicate.Start(crdt.NewORSet[string], replicate.Config{
		Transport: must(network.Join(name)), Service: "carts", Peers: abc[:2], Storage: openWAL(name), HistoryBytes: 1 << 10,
	}))
}

func showCarts(s *replicate.Store[cart]) {
	for _, name := range slices.Sorted(s.Names()) {
		check(s.View(ctx, name, func(c cart) { fmt.Println(name, slices.Sorted(c.All())) }))
	}
}

// Some updates and a deletion are in a snapshot, and some are in the log after it.
func writeCarts() {
	a, b := startCarts("a"), startCarts("b")
	check(a.Ready(ctx))
	check(b.Ready(ctx))
	check(a.Update(ctx, "deleted early", func(c cart) { c.Add("tea") }))
	check(a.Delete(ctx, "deleted early"))
	for _, name := range names(20) {
		check(a.Update(ctx, name, func(c cart) { c.Add("milk", strings.Repeat(name, 10)) }))
	}
	check(a.Wait(ctx, 1))
	until("there is a snapshot", func() bool { return hasSnapshot("a") })
	check(b.Update(ctx, "node-0", func(c cart) { c.Remove("milk") }))
	check(b.Delete(ctx, "node-1"))
	check(b.Wait(ctx, 1))
	showCarts(a)
	fmt.Println("the peer has a new update: true")
}

func readCarts() {
	a := startCarts("a")
	showCarts(a) // before a peer can supply anything
	b := startCarts("b")
	check(a.Ready(ctx))
	check(a.Update(ctx, "node-2", func(c cart) { c.Add("new") }))
	check(a.Wait(ctx, 1))
	check(b.View(ctx, "node-2", func(c cart) { fmt.Println("the peer has a new update:", c.Contains("new") && c.Contains("milk")) }))
}

const ledgerCommands = 20

func startLedger() (group pbft.Group, nodes []*pbft.Node, lists []*list) {
	key := func(name string) ed25519.PrivateKey {
		return ed25519.NewKeyFromSeed(bytes.Repeat([]byte(name), ed25519.SeedSize))
	}
	group = pbft.Group{Name: "ledger", Members: map[string]ed25519.PublicKey{}}
	for _, name := range abcd {
		group.Members[name] = key(name).Public().(ed25519.PublicKey)
	}
	for _, name := range abcd {
		l := &list{}
		node := must(pbft.Start(pbft.Config{
			Group: group, Key: key(name), Transport: must(network.Join(name)), Storage: openWAL(name), StateMachine: l, CheckpointBatches: 8,
		}))
		nodes, lists = append(nodes, node), append(lists, l)
	}
	for _, node := range nodes {
		check(node.Ready(ctx))
	}
	return group, nodes, lists
}

func showLedger(lists []*list) {
	for _, l := range lists {
		until("a node has all commands", func() bool { return len(l.all()) >= ledgerCommands })
		fmt.Println(l.all())
	}
}

func writeLedger() {
	_, nodes, lists := startLedger()
	for i, command := range names(ledgerCommands) {
		receipt := must(nodes[i%len(nodes)].Propose(ctx, []byte(command)))
		if i == 0 {
			save("receipt", must(json.Marshal(receipt)))
		}
	}
	until("there is a snapshot", func() bool { return hasSnapshot("a") })
	showLedger(lists)
	fmt.Println("command", ledgerCommands+1)
}

func readLedger() {
	group, nodes, lists := startLedger()
	showLedger(lists)
	var receipt pbft.Receipt
	check(json.Unmarshal(load("receipt"), &receipt))
	check(group.Verify([]byte("node-0"), receipt))
	fmt.Printf("%s\n", must(nodes[0].Propose(ctx, []byte("new"))).Result)
}

func startInMemory() *quorum.Store {
	return startStores(abc, func(string) quorum.Storage { return quorum.NewMemory() })[0]
}

// showValues omits the versions, because Import makes new ones.
func showValues(s *quorum.Store) {
	for _, key := range names(20) {
		fmt.Printf("%s %q\n", key, must(s.Get(ctx, key)).Siblings)
	}
}

func writeExport() {
	s := startInMemory()
	fillStore(s)
	var b bytes.Buffer
	must(s.Export(ctx, &b))
	save("export", b.Bytes())
	showValues(s)
}

func readExport() {
	s := startInMemory()
	must(s.Import(ctx, bytes.NewReader(load("export"))))
	showValues(s)
}
