package main

import (
	"cmp"
	"errors"
	"flag"
	"fmt"
	"io"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/parley-go/parley/examples/internal/cli"
	"github.com/parley-go/parley/quorum"
	"github.com/parley-go/parley/transport"
)

// Values of -mode and -reads.
const (
	modeAP     = "ap"
	modeCP     = "cp"
	readsIndex = "index"
	readsLease = "lease"
)

// A serveConfig has the flags of kv serve.
type serveConfig struct {
	name          string
	listen        string
	address       string
	seeds         peerList
	nodes         []string
	peers         peerList
	admin         string
	tokenFile     string
	certs         string
	insecure      bool
	mode          string
	dir           string
	engine        string
	restored      bool
	replicas      int
	raft          raftConfig
	reads         string
	clients       int
	timeout       time.Duration
	drain         time.Duration
	keepAlive     time.Duration
	exitWithStdin bool
	debug         bool
}

func parseServeFlags(args []string, stderr io.Writer) (serveConfig, error) {
	defaults := defaultServerConfig()
	c := serveConfig{
		mode:      modeAP,
		reads:     readsIndex,
		raft:      raftConfig{heartbeat: 100 * time.Millisecond, election: time.Second},
		timeout:   defaults.commandTimeout,
		drain:     defaults.drainTimeout,
		keepAlive: 2 * time.Second,
	}
	flags := cli.NewFlags("kv serve", "kv serve runs one server of a cluster.", stderr)
	flags.StringVar(&c.name, "name", "", "`name` of this node")
	flags.StringVar(&c.listen, "listen", "127.0.0.1:6379", "`address` for Redis clients; port 0 chooses a free port")
	flags.StringVar(&c.address, "address", "", "`host:port` at which the other nodes reach this one")
	flags.Var(&c.seeds, "seeds", "`nodes` that tell this one the addresses of all others: a=host:port,b=host:port; one is enough")
	flags.Func("nodes", "`names` of the first nodes of a new cluster: a,b,c; must be the same on these nodes;\n"+
		"leave it out on a node that you add later with parley members add or NODES ADD", func(list string) (err error) {
		c.nodes, err = parseNames(list)
		return err
	})
	flags.Var(&c.peers, "peers", "all `nodes` with fixed addresses, instead of -address, -seeds and -nodes: a=host:port,b=host:port,c=host:port")
	flags.Func("admin", "`port` or host:port for the status page, the probes and the command parley, such as 7070;\n"+
		"a port alone means 127.0.0.1; read-only without -token-file or $"+tokenVariable, func(text string) (err error) {
		c.admin, err = parseAdminAddress(text)
		return err
	})
	flags.StringVar(&c.tokenFile, "token-file", "", "`file` with the secret that the status, changes and backups of -admin need")
	flags.StringVar(&c.certs, "certs", "", "`folder` with the certificate of this node, from kv certify or parley certs")
	flags.BoolVar(&c.insecure, "insecure", false, "use no TLS between nodes, instead of -certs: anyone on the network can then read and change all data")
	flags.Var((*cli.Keyword)(&c.mode), "mode", "`mode` ap uses quorums, without a leader; mode cp uses Raft; despite the names,\n"+
		"both are CP: reads are linearizable, and a server without a majority refuses commands;\n"+
		"must be the same on all nodes, and cannot be changed later")
	flags.IntVar(&c.replicas, "replicas", 3, "-mode ap: `number` of nodes that store each key; must be the same on all nodes, and cannot be changed later")
	flags.StringVar(&c.dir, "data", "", "`folder` for the data of this node; without it, -mode ap keeps the data in memory")
	flags.Var((*cli.Keyword)(&c.engine), "engine", "-mode ap: `name` of the engine for a new -data: pebble (default) may have more keys than fit\n"+
		"into memory; bolt has a single file, keeps all keys in memory, and writes more slowly")
	flags.BoolVar(&c.restored, "restored", false, "-mode ap: the data is from a backup, so the node copies what it lacks before it counts")
	flags.Var((*cli.Keyword)(&c.reads), "reads", "-mode cp: `method` index: a majority confirms the leader for every read; method lease is faster,\n"+
		"but relies on clocks that run at the same speed; must be the same on all nodes;\n"+
		"to change it, restart them one by one, and wait for -election between each stop and start")
	flags.Var((*cli.Duration)(&c.raft.heartbeat), "heartbeat", "-mode cp: `time` between two heartbeats of the leader; must be the same on all nodes;\n"+
		"to change it, restart them one by one, and keep it several times shorter than the -election of each")
	flags.Var((*cli.Duration)(&c.raft.election), "election", "-mode cp: `time` without a heartbeat until the nodes elect a new leader; must be the same on all nodes;\n"+
		"to change it, first give all nodes -reads index, and then restart them one by one")
	flags.IntVar(&c.raft.snapshot, "snapshot", 100_000, "-mode cp: `number` of log entries between two snapshots")
	flags.IntVar(&c.clients, "clients", defaults.maxClients, "largest `number` of clients")
	flags.Var((*cli.Duration)(&c.timeout), "timeout", "`time` limit of a command")
	flags.Var((*cli.Duration)(&c.drain), "drain", "`time` for which connected clients are still served after SIGTERM")
	flags.Var((*cli.Duration)(&c.keepAlive), "keepalive", "`time` without a message until the connection to another node is closed")
	flags.BoolVar(&c.debug, "debug", false, "allow the command CUT NODE..., with which the demo cuts the network")
	flags.BoolVar(&c.exitWithStdin, "with-stdin", false, "stop when standard input is closed, so that no server outlives the program that started it")
	if err := cli.ParseFlags(flags, args); err != nil {
		return c, err
	}
	c.name, c.address, c.listen = strings.TrimSpace(c.name), strings.TrimSpace(c.address), strings.TrimSpace(c.listen)
	c.address = cmp.Or(c.address, c.peers.address(c.name))
	if len(c.seeds) == 0 {
		c.seeds = c.peers
	}
	if len(c.nodes) == 0 {
		c.nodes = c.peers.names()
	}
	if err := c.validate(flags); err != nil {
		return c, cli.Usagef("%w", err)
	}
	return c, nil
}

// validate returns all mistakes that package flag does not find.
func (c serveConfig) validate(flags *flag.FlagSet) error {
	var errs []error
	fail := func(format string, args ...any) { errs = append(errs, fmt.Errorf(format, args...)) }
	if err := c.validateNodes(); err != nil {
		errs = append(errs, err)
	}
	if c.mode != modeAP && c.mode != modeCP {
		fail("-mode is %q, it must be ap or cp", c.mode)
	}
	modes := map[string]string{ // of the flags that exist in one mode only
		"replicas": modeAP, "restored": modeAP, "engine": modeAP,
		"reads": modeCP, "heartbeat": modeCP, "election": modeCP, "snapshot": modeCP,
	}
	flags.Visit(func(f *flag.Flag) { // visits the flags that the user has set
		if mode, found := modes[f.Name]; found && mode != c.mode {
			fail("-%s needs -mode %s", f.Name, mode)
		}
	})
	if c.mode == modeCP && c.dir == "" {
		fail("-mode cp needs -data FOLDER, another one for each node")
	}
	if c.tokenFile != "" && c.admin == "" {
		fail("-token-file needs -admin PORT")
	}
	if c.engine != "" && c.engine != engineBolt && c.engine != enginePebble {
		fail("-engine is %q, it must be bolt or pebble", c.engine)
	}
	if c.engine != "" && c.dir == "" {
		fail("-engine needs -data FOLDER")
	}
	if c.restored && c.dir == "" {
		fail("-restored needs -data FOLDER")
	}
	if c.reads != readsIndex && c.reads != readsLease {
		fail("-reads is %q, it must be index or lease", c.reads)
	}
	switch {
	case c.certs == "" && !c.insecure:
		fail("serve needs -certs FOLDER (see kv certify), or -insecure if you trust every machine on the network")
	case c.certs != "" && c.insecure:
		fail("-certs and -insecure exclude each other")
	}
	for _, f := range []struct {
		name             string
		value, low, high int64
		unit             string
	}{
		{"replicas", int64(c.replicas), 1, quorum.MaxReplicas, ""},
		{"clients", int64(c.clients), 1, 100_000, ""},
		{"snapshot", int64(c.raft.snapshot), 1, 1e9, ""},
		{"timeout", c.timeout.Milliseconds(), 10, 60_000, " ms"},
		{"drain", c.drain.Milliseconds(), 0, 600_000, " ms"},
		{"keepalive", c.keepAlive.Milliseconds(), 10, 60_000, " ms"},
		{"heartbeat", c.raft.heartbeat.Milliseconds(), 1, 10_000, " ms"},
		{"election", c.raft.election.Milliseconds(), 2 * c.raft.heartbeat.Milliseconds(), 60_000, " ms"},
	} {
		if f.value < f.low || f.value > f.high {
			fail("-%s is %d%s, it must be from %d to %d", f.name, f.value, f.unit, f.low, f.high)
		}
	}
	return errors.Join(errs...)
}

// validateNodes checks the flags that say how the nodes find each other.
func (c serveConfig) validateNodes() error {
	host, _, _ := net.SplitHostPort(c.address)
	switch {
	case len(c.peers) > 0 && c.peers.address(c.name) == "":
		return fmt.Errorf("-peers is %q, it must have an entry for -name, %q", c.peers.String(), c.name)
	case c.name == "" || c.address == "" || len(c.seeds) == 0:
		return errors.New("serve needs -name, -address and -seeds, for example: -name b -address 127.0.0.1:7002 -seeds a=127.0.0.1:7001 -nodes a,b,c")
	case len(c.peers) == 0 && (host == "" || net.ParseIP(host).IsUnspecified()):
		return fmt.Errorf("-address is %q, it must be a host:port that the other nodes can reach", c.address)
	case !slices.Contains(c.nodes, c.name) && slices.ContainsFunc(c.nodes, func(n string) bool { return strings.EqualFold(n, c.name) }):
		return fmt.Errorf("-nodes is %q and -name is %q: upper and lower case must match", strings.Join(c.nodes, ","), c.name)
	case !slices.Contains(c.nodes, c.name) && slices.Contains(cli.List(c.nodes...), c.name):
		return fmt.Errorf("-nodes is %q: put commas between the names", strings.Join(c.nodes, ","))
	case c.mode == modeCP && len(c.nodes) > 0 && !slices.Contains(c.nodes, c.name):
		return fmt.Errorf("with -mode cp, -nodes must contain -name, %q; leave -nodes out on a node that you add later", c.name)
	}
	return nil
}

// splitAtCommas returns the items of a list such as "a, b, c,". An item may contain spaces.
func splitAtCommas(list string) (items []string) {
	for item := range strings.SplitSeq(list, ",") {
		if item = strings.TrimSpace(item); item != "" {
			items = append(items, item)
		}
	}
	return items
}

// parseNames returns the sorted names of a list.
func parseNames(list string) ([]string, error) {
	var names []string
	for _, name := range splitAtCommas(list) {
		if slices.Contains(names, name) {
			return nil, fmt.Errorf("node %q is named twice", name)
		}
		if err := transport.CheckName("node", name); err != nil {
			return nil, err
		}
		names = append(names, name)
	}
	if len(names) == 0 {
		return nil, errors.New("the list has no names: write them as a,b,c")
	}
	slices.Sort(names)
	return names, nil
}

// A peerList is the value of -seeds or -peers.
type peerList []peer

type peer struct{ name, address string }

// String implements flag.Value.
func (p *peerList) String() string {
	var entries []string
	for _, peer := range *p {
		entries = append(entries, peer.name+"="+peer.address)
	}
	return strings.Join(entries, ",")
}

// Set implements flag.Value.
func (p *peerList) Set(s string) error {
	var list peerList
	for _, entry := range splitAtCommas(s) {
		name, address, ok := strings.Cut(entry, "=")
		name, address = strings.TrimSpace(name), strings.TrimSpace(address)
		if !ok {
			return fmt.Errorf("%q is not name=host:port", entry)
		}
		if err := transport.CheckName("node", name); err != nil {
			return err
		}
		if _, _, err := net.SplitHostPort(address); err != nil {
			return fmt.Errorf("address of node %q: %w", name, err)
		}
		if list.address(name) != "" {
			return fmt.Errorf("node %q is named twice", name)
		}
		list = append(list, peer{name, address})
	}
	*p = list
	return nil
}

// address returns the address of a node, or "" if the list does not contain it.
func (p *peerList) address(name string) string {
	for _, peer := range *p {
		if peer.name == name {
			return peer.address
		}
	}
	return ""
}

func (p *peerList) names() []string {
	var names []string
	for _, peer := range *p {
		names = append(names, peer.name)
	}
	slices.Sort(names)
	return names
}
