package quorum_test

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/quorum"
	"github.com/parley-go/parley/transport/mem"
)

func BenchmarkGather(b *testing.B) {
	nodes := []string{"a", "b", "c"}
	call := func(context.Context, string) (int, error) { return 1, nil }
	b.ReportAllocs()
	for b.Loop() {
		if _, err := quorum.Gather(b.Context(), nodes, 2, call); err != nil {
			b.Fatal(err)
		}
	}
}

// BenchmarkStore reads and writes on one of three nodes, each of which owns all
// keys.
func BenchmarkStore(b *testing.B) {
	names := []string{"a", "b", "c"}
	value := make([]byte, 128)
	operations := map[string]func(s *quorum.Store, key string) error{
		"Put": func(s *quorum.Store, key string) error {
			_, err := s.Put(b.Context(), key, value, quorum.Version{})
			return err
		},
		"Get": func(s *quorum.Store, key string) error {
			_, err := s.Get(b.Context(), key)
			return err
		},
	}
	keys := make([]string, 1024)
	for i := range keys {
		keys[i] = key(i)
	}
	for _, op := range []string{"Put", "Get"} {
		b.Run(op, func(b *testing.B) {
			c := newCluster(b, quorum.Config{}, names...).startAll(names...)
			for _, key := range keys {
				c.put("a", key, string(value))
			}
			b.ReportAllocs()
			i := 0
			for b.Loop() {
				if err := operations[op](c.stores["a"], keys[i%len(keys)]); err != nil {
					b.Fatal(err)
				}
				i++
			}
		})
		b.Run(op+"/parallel", func(b *testing.B) {
			c := newCluster(b, quorum.Config{}, names...).startAll(names...)
			for _, key := range keys {
				c.put("a", key, string(value))
			}
			b.ReportAllocs()
			b.SetParallelism(32)
			b.RunParallel(func(pb *testing.PB) {
				for i := 0; pb.Next(); i++ {
					if err := operations[op](c.stores["a"], keys[i%len(keys)]); err != nil {
						b.Error(err)
						return
					}
				}
			})
		})
	}
}

// BenchmarkSiblings reads a key and replaces its value, on one of three nodes, each of which owns all keys.
func BenchmarkSiblings(b *testing.B) {
	network, members := mem.NewNetwork(), newCluster(b, quorum.Config{}, abc...).ring
	var nodes []*quorum.Siblings
	for _, name := range abc {
		tr, err := network.Join(name)
		require.NoError(b, err)
		n, err := quorum.StartSiblings(quorum.Config{Transport: tr, Ring: members, Storage: quorum.NewMemory()})
		require.NoError(b, err)
		b.Cleanup(func() {
			_ = n.Close()
			_ = tr.Close()
		})
		nodes = append(nodes, n)
	}
	for _, n := range nodes {
		require.NoError(b, n.Ready(b.Context()))
	}
	value := make([]byte, 128)
	b.ReportAllocs()
	for i := 0; b.Loop(); i++ {
		k := key(i % 1024)
		_, seen, err := nodes[0].Get(b.Context(), k)
		if err == nil {
			err = nodes[0].Put(b.Context(), k, value, seen)
		}
		if err != nil {
			b.Fatal(err)
		}
	}
}

// BenchmarkList lists the keys of three nodes, each of which owns all of them.
func BenchmarkList(b *testing.B) {
	const keys = 100_000
	c := newCluster(b, quorum.Config{}, abc...)
	for _, name := range abc {
		c.storages[name] = quorum.NewMemory()
		for i := range keys {
			_ = c.storages[name].Put(key(i), quorum.Record{Version: quorum.Version{Time: 1}})
		}
	}
	c.startAll(abc...)
	b.ReportAllocs()
	for b.Loop() {
		if all, err := listAll(c.stores["a"], quorum.Range{}); len(all) != keys {
			b.Fatal(len(all), err)
		}
	}
	b.ReportMetric(float64(b.N)*keys/b.Elapsed().Seconds(), "keys/s")
}
