//go:build linux

// Command replicate compares crdt/replicate with kv/memberlist of dskit. results/crdt.md has the method.
// It is a module of its own, because dskit needs a fork of memberlist.
package main

import (
	"flag"
	"fmt"
	"log"
	"os"
	"runtime"
	"slices"
	"syscall"
	"time"
)

const (
	nodeCount = 5
	setCount  = 1000
	burstSize = 5000
)

// A node is one of the nodes of a system. Its values are sets of strings.
type node interface {
	add(name, element string)
	size(name string) int
	close()
}

func main() {
	idle := flag.Duration("idle", time.Minute, "how long to measure an idle cluster")
	values := flag.Int("values", 0, "measure only Parley's memory and idle traffic, with this many values")
	flag.Parse()
	if *values > 0 {
		measureSize(*values, *idle)
		return
	}
	ours, theirs := measure(startParley(), *idle), measure(startDskit(), *idle)
	fmt.Println("| | Parley | dskit | dskit / Parley |\n|---|---|---|---|")
	for i, r := range ours {
		fmt.Printf("| %s | %.1f | %.1f | %.1f |\n", r.name, r.value, theirs[i].value, theirs[i].value/r.value)
	}
}

type result struct {
	name  string
	value float64
}

func measure(nodes []node, idle time.Duration) []result {
	defer closeAll(nodes)
	const singles = 41
	var latencies []float64
	var singleBytes float64
	for i := range singles {
		time.Sleep(time.Duration(i) * 5 * time.Millisecond) // out of step with any timer
		name := fmt.Sprint("single-", i)
		used := usageOf(func() {
			began := time.Now()
			nodes[i%nodeCount].add(name, "item-0")
			awaitSize(nodes, name, 1, began)
		})
		latencies, singleBytes = append(latencies, used.seconds), singleBytes+used.bytes
	}
	slices.Sort(latencies)
	time.Sleep(2 * time.Second)
	burst := usageOf(func() { fill(nodes, setCount, burstSize/setCount) })
	idleAll, _ := idleBytes(nodes, idle)
	return []result{
		{"one update is on all nodes, median, ms", latencies[singles/2] * 1e3},
		{"one update, bytes for each peer", singleBytes / singles / (nodeCount - 1)},
		{"a burst of 5,000 is on all nodes, ms", burst.seconds * 1e3},
		{"burst, processor time of all nodes for an update, µs", burst.processor / burstSize * 1e6},
		{"burst, bytes for an update and peer", burst.bytes / burstSize / (nodeCount - 1)},
		{"idle, bytes a second and node", idleAll},
	}
}

func measureSize(values int, idle time.Duration) {
	nodes := startParley()
	defer closeAll(nodes)
	empty := heapBytes()
	fill(nodes, values, 1)
	read := heapBytes()
	all, own := idleBytes(nodes, idle)
	fmt.Printf("%d values, for each node: %.1f MB after all were read, %.1f MB later, %.1f idle bytes a second, %.1f of them from the store\n",
		values, (read-empty)/nodeCount/1e6, (heapBytes()-empty)/nodeCount/1e6, all, own)
}

// fill adds elements to sets, and waits until every node has read all of them.
func fill(nodes []node, sets, elements int) {
	began := time.Now()
	for e := range elements {
		for s := range sets {
			nodes[(s+e)%nodeCount].add(fmt.Sprint("cart-", s), fmt.Sprint("item-", e))
		}
	}
	for s := range sets {
		awaitSize(nodes, fmt.Sprint("cart-", s), elements, began)
	}
}

// awaitSize polls less and less often, so that a slow system is not charged for the polling.
func awaitSize(nodes []node, name string, size int, began time.Time) {
	for _, n := range nodes {
		for n.size(name) != size {
			if time.Since(began) > 5*time.Minute {
				log.Fatalf("%s has %d of %d elements", name, n.size(name), size)
			}
			time.Sleep(time.Since(began) / 50)
		}
	}
}

// idleBytes returns the bytes a second of a node that has no update left to send: all of them, and
// those that come from Parley's store.
func idleBytes(nodes []node, idle time.Duration) (all, own float64) {
	for _, n := range nodes {
		if d, ok := n.(dskitNode); ok {
			d.dropBroadcasts()
		}
	}
	time.Sleep(2 * time.Second)
	before := sentByStores(nodes)
	all = usageOf(func() { time.Sleep(idle) }).bytes / idle.Seconds() / nodeCount
	return all, (sentByStores(nodes) - before) / idle.Seconds() / nodeCount
}

func sentByStores(nodes []node) (bytes float64) {
	for _, n := range nodes {
		if p, ok := n.(parleyNode); ok {
			bytes += float64(p.store.Stats().SentBytes)
		}
	}
	return bytes
}

type usage struct{ seconds, processor, bytes float64 }

func usageOf(f func()) usage {
	bytes, processor, began := writtenBytes(), processorSeconds(), time.Now()
	f()
	return usage{time.Since(began).Seconds(), processorSeconds() - processor, writtenBytes() - bytes}
}

func processorSeconds() float64 {
	var u syscall.Rusage
	check(syscall.Getrusage(syscall.RUSAGE_SELF, &u))
	return float64(u.Utime.Nano()+u.Stime.Nano()) / 1e9
}

func writtenBytes() (written float64) {
	var read float64
	must(fmt.Sscanf(string(must(os.ReadFile("/proc/self/io"))), "rchar: %f\nwchar: %f", &read, &written))
	return written
}

func heapBytes() float64 {
	runtime.GC()
	var stats runtime.MemStats
	runtime.ReadMemStats(&stats)
	return float64(stats.HeapAlloc)
}

func closeAll(nodes []node) {
	for _, n := range nodes {
		n.close()
	}
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func must[T any](v T, err error) T {
	check(err)
	return v
}
