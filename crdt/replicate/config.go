package replicate

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"strings"

	"github.com/parley-go/parley/crdt"
	"github.com/parley-go/parley/internal/calloutcome"
	"github.com/parley-go/parley/internal/logqueue"
	"github.com/parley-go/parley/internal/validate"
	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/transport"
)

const (
	maxName  = 255 // of a value, in bytes
	maxPeers = 256
	// idBits is the size of the random ID of a writer. It is part of most deltas.
	idBits = 46
)

var (
	// ErrInvalid reports an invalid field of Config or an invalid argument.
	ErrInvalid = calloutcome.New("replicate: invalid")
	// ErrNotFound reports that a value was never updated, or was deleted, as far as this node knows.
	ErrNotFound = calloutcome.New("replicate: not found")
	// ErrTooLarge reports that a change would exceed Config.MaxValues or Config.MaxValueBytes.
	ErrTooLarge = calloutcome.New("replicate: too large")
	// ErrClosed reports that the Store was closed, or has stopped because its Storage failed. It
	// comes with the error of the Storage then.
	ErrClosed = errors.New("replicate: closed")
)

// A Config configures a Store. Transport and Service are required.
type Config struct {
	// Transport connects the nodes. Close it after the Store.
	Transport transport.Transport
	// Service is the name of the Store, such as "carts": 1 to 100 bytes. It is the same on all
	// nodes, and cannot be changed: another name is another Store, which needs its own Storage.
	// Start fails if another service of the Transport has this name.
	Service string
	// Cluster names the cluster, in at most 100 bytes. Nodes and storages of another cluster are
	// refused. Set it if addresses can pass from one cluster to another. Set it from the first start,
	// because a Storage keeps the name that it was made with, even the empty one.
	Cluster string
	// Peers has the names of at most 256 nodes, and may include this one. Peers must list each
	// other. If the names are not known yet and this node may be the only one, list only this node,
	// and call SetPeers before Ready. By default, a node that starts with an empty list is never ready
	// without a peer.
	Peers []string
	// StrictReady makes the node ready once it has copied from one ready peer with data, or from every
	// listed peer, and then it stays ready. It skips no peer, and does not guess when a list is complete.
	// The cost is that a cold start waits for a listed node that is down, even if the others have their
	// data in a Storage.
	//
	// An empty list makes no node ready, and neither does the placeholder of Peers with only this node.
	// A node that really is alone passes its own name to SetPeers.
	StrictReady bool

	// Storage saves the values, usually in a directory of package raft/wal. Each Store needs its
	// own. Close it after the Store. By default, a node starts empty and copies from its peers.
	Storage raft.Storage
	// Restored must be set for the first start from a backup of the Storage. The node then takes a
	// new replica name, because new updates would otherwise collide with those that it made after
	// the backup. Without Restored, it keeps its name only if all its peers have answered before its
	// first update, and none is ahead of the Storage. That check misses updates that only a node
	// outside the list has, or that have followed one which reached no peer.
	Restored bool

	// MaxValues is the number of names, deleted ones included, at which this node refuses to add
	// more. Default 1,000,000.
	MaxValues int
	// MaxValueBytes is the encoded size beyond which Update refuses to grow a value. Default 16 MiB;
	// 1 KiB to 64 MiB. Concurrent updates can exceed both limits, because a node accepts what its
	// peers have accepted. Status.LimitReason warns from three quarters of each.
	//
	// At the limit, each refused update encodes and decodes the whole value, and other calls for that
	// name wait meanwhile. To make room, stop the writers, remove elements without a deadline, or call Delete.
	MaxValueBytes int
	// HistoryBytes is the memory for the newest deltas of all nodes. A peer that has missed more
	// copies whole values. Default 16 MiB; 1 KiB to 1 GiB.
	HistoryBytes int

	// Logger gets a warning with the names of the peers when Ready has waited for 3 s, and then once a
	// minute. The default is slog.Default(). If the logger blocks, the node goes on. Close waits for the logger.
	Logger *slog.Logger
}

func (c *Config) setDefaults() {
	c.MaxValues = cmp.Or(c.MaxValues, 1_000_000)
	c.MaxValueBytes = cmp.Or(c.MaxValueBytes, 16<<20)
	c.HistoryBytes = cmp.Or(c.HistoryBytes, 16<<20)
	c.Logger = logqueue.OrDefault(c.Logger)
}

func (c *Config) validate() error {
	check := validate.New(ErrInvalid, "Config")
	check.Field(c.Transport != nil, "Transport", nil, "set")
	if c.Transport != nil {
		node, limit := c.Transport.Local(), crdt.MaxName-len(crdt.Incarnation("", 1<<idBits))
		check.Field(len(node) <= limit, "Transport.Local()", node, fmt.Sprintf("at most %d bytes", limit))
	}
	check.Field(c.Service != "" && len(c.Service) <= 100, "Service", c.Service, "1 to 100 bytes")
	check.Field(len(c.Cluster) <= 100, "Cluster", c.Cluster, "at most 100 bytes")
	check.Field(c.MaxValues > 0, "MaxValues", c.MaxValues, "at least 1")
	check.Field(c.MaxValueBytes >= 1<<10 && c.MaxValueBytes <= 64<<20, "MaxValueBytes", c.MaxValueBytes, "1 KiB to 64 MiB")
	check.Field(c.HistoryBytes >= 1<<10 && c.HistoryBytes <= 1<<30, "HistoryBytes", c.HistoryBytes, "1 KiB to 1 GiB")
	return errors.Join(check.Err(), checkPeers(c.Peers))
}

func checkPeers(names []string) error {
	if len(names) > maxPeers {
		return fmt.Errorf("%w: %d peers: must be at most %d", ErrInvalid, len(names), maxPeers)
	}
	for _, name := range names {
		if err := transport.CheckName("node", name); err != nil {
			return fmt.Errorf("%w: peers: %w", ErrInvalid, err)
		}
		if name != strings.TrimSpace(name) {
			return fmt.Errorf("%w: peers: %q begins or ends with white space", ErrInvalid, name)
		}
	}
	return nil
}

func checkName(name string) error {
	if name == "" || len(name) > maxName {
		return fmt.Errorf("%w: name has %d bytes: must have 1 to %d", ErrInvalid, len(name), maxName)
	}
	return nil
}
