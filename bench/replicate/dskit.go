//go:build linux

package main

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/go-kit/log"
	"github.com/grafana/dskit/flagext"
	"github.com/grafana/dskit/kv/codec"
	"github.com/grafana/dskit/kv/memberlist"
	"github.com/grafana/dskit/services"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/parley-go/parley/crdt"
)

type dskitNode struct {
	kv      *memberlist.KV
	replica string
}

func startDskit() (nodes []node) {
	var addresses []string
	for i := range nodeCount {
		var config memberlist.KVConfig
		flagext.DefaultValues(&config)
		config.NodeName, config.Codecs = fmt.Sprint("node-", i), []codec.Codec{setCodec{}}
		config.TCPTransport.BindAddrs, config.TCPTransport.BindPort = []string{"127.0.0.1"}, 0
		kv := memberlist.NewKV(config, log.NewNopLogger(), nil, prometheus.NewRegistry())
		check(services.StartAndAwaitRunning(context.Background(), kv))
		if i > 0 {
			must(kv.JoinMembers(addresses))
		}
		addresses = append(addresses, fmt.Sprint("127.0.0.1:", kv.GetListeningPort()))
		nodes = append(nodes, dskitNode{kv, crdt.Incarnation(config.NodeName, rand.Uint64N(1<<46))})
	}
	return nodes
}

func (n dskitNode) add(name, element string) {
	check(n.kv.CAS(context.Background(), name, setCodec{}, func(in any) (out any, retry bool, err error) {
		s := crdt.NewORSet[string](n.replica)
		if in != nil {
			s.Merge(in.(*mergeableSet).set)
		}
		return &mergeableSet{s.Add(element)}, true, nil
	}))
}

func (n dskitNode) size(name string) int {
	if s, ok := must(n.kv.Get(name, setCodec{})).(*mergeableSet); ok {
		return s.set.Len()
	}
	return 0
}

// dropBroadcasts empties the queue of updates that the node would still repeat.
func (n dskitNode) dropBroadcasts() {
	for len(n.kv.GetBroadcasts(0, 1<<20)) > 0 {
	}
}

func (n dskitNode) close() { check(services.StopAndAwaitTerminated(context.Background(), n.kv)) }

// A mergeableSet lets dskit replicate the same sets and deltas as Parley.
type mergeableSet struct{ set set }

func (m *mergeableSet) Merge(other memberlist.Mergeable, _ bool) (change memberlist.Mergeable, err error) {
	if other != nil && m.set.Merge(other.(*mergeableSet).set) {
		return other, nil
	}
	return nil, nil
}

func (m *mergeableSet) MergeContent() []string { return slices.Collect(m.set.All()) }

func (m *mergeableSet) RemoveTombstones(time.Time) (total, removed int) { return 0, 0 }

func (m *mergeableSet) Clone() memberlist.Mergeable {
	clone := crdt.NewORSet[string]("")
	clone.Merge(m.set)
	return &mergeableSet{clone}
}

type setCodec struct{}

func (setCodec) CodecID() string { return "set" }

func (setCodec) Encode(v any) ([]byte, error) { return v.(*mergeableSet).set.MarshalBinary() }

func (setCodec) Decode(data []byte) (any, error) {
	s := crdt.NewORSet[string]("")
	return &mergeableSet{s}, s.UnmarshalBinary(data)
}
