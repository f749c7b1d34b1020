package main

import (
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

const head = `# Benchmarks

The lead says how many times better Parley is than the best other library with the same guarantee. Below 1, the other one is better. The implementations alternate, so each run gives a ratio. The lead is the median of these ratios, and the lowest and the highest follow it. If that range includes 1, the row is a tie.

`

const commands = `## Measure again

A program writes these pages from the comments and the results of the benchmarks. To measure all sections again, or some of them:

	go -C bench run . -o README.md
	go -C bench run . -o README.md ring lb
	BENCH_NETWORK=1 go -C bench run . -o README.md -count 3 network    # only on request, as root
	go -C bench run . -o README.md -count 5 slow-disk    # only on request, with strace

The flag -count sets the number of runs. The flag -bench selects tables, and the section keeps its other ones. A selected table is replaced as a whole, so leave out -o to measure single rows. The tables Aged, AgedGroups, Size and Size10M have commands of their own, and other runs keep them. The output of the program also has allocations and median latencies.
`

const legend = `## How to read the tables

- The values are medians, and the best one of a row is **bold**. The lead can differ from the ratio of two medians.
- Compare values only within a row, because tables and rows can come from different machines.
- The machines are virtual ones that share their processors, so a lead can change by half or more between two single runs. On another machine, the ratios can differ too.
- The time beside a rate is the processor time for one operation, of clients and servers together.
- A column in *italics* has a weaker guarantee, and its title says what it leaves out. It counts neither for the lead nor for the best value.
- The lead is that of the column "parley". Other columns of Parley do not count for it.
- A lead above 100 is left out, because the libraries then do different work.
`

const otherComparisons = `[pbft and CometBFT](pbft/README.md) have a page of their own. Other programs measure [crdt/replicate and dskit](results/crdt.md#replication), [gossip under faults](results/gossip.md#under-faults) and the [hit rates of cache with a TTL](results/cache.md#hit-rates-with-a-ttl).
`

const otherLibraries = `## Other libraries

[Migrating](../docs/migrating.md) compares more libraries in detail.

| Package | Other library | Better here | Better there |
|---|---|---|---|
| retry, breaker | failsafe-go | retry has idempotency keys, and breaker keeps a breaker for each key. | failsafe-go composes more policies. |
| lb | the balancers of gRPC-Go | lb works with net/http as well as in gRPC-Go, and avoids slow backends. | gRPC-Go has xDS. |
| transport/tcp | gRPC-Go | It takes the names of nodes from their certificates. | gRPC has streams, and exists for other languages. |
| ring | buraksezer/consistent, serialx/hashring, lafikl/consistent | ring has zones, and plans for moving data. | serialx and lafikl change a ring faster, with fewer points for each node. |
| pubsub | cskr/pubsub, watermill, NATS JetStream | The bus has wildcards, typed events and a policy for slow subscribers. The durable queue keeps each key in order across retries. | watermill has adapters for many brokers. Consumers of JetStream do not wait for the disk. |
| crdt | Automerge, Yjs | crdt has native Go types, and their state is small. | Both can edit text. |
| transport/sim | gosim | It runs with the standard Go toolchain, and with real net/http clients and servers. | gosim simulates the files and clocks of any code, not only those of this library. |
`

// resultsFolder is beside the overview, and has a page for each section.
const resultsFolder = "results"

// sectionFile returns the path of a section's page, relative to the overview.
func sectionFile(name string) string { return resultsFolder + "/" + name + ".md" }

func sectionTitle(name string) string { return "# Benchmarks: " + name + "\n\n" }

// readSections returns the sections that belong to an overview by their names. There may be none.
func readSections(overview string) (map[string]string, error) {
	folder := os.DirFS(filepath.Dir(overview))
	files, err := fs.Glob(folder, sectionFile("*"))
	if err != nil {
		return nil, err
	}
	sections := map[string]string{}
	for _, file := range files {
		page, err := fs.ReadFile(folder, file)
		if err != nil {
			return nil, err
		}
		name := strings.TrimSuffix(filepath.Base(file), ".md")
		text := strings.ReplaceAll(string(page), "\r\n", "\n")
		text, ok := strings.CutPrefix(text, sectionTitle(name))
		if !ok {
			return nil, fmt.Errorf("%s is no page of results, because it does not begin with %q", file, sectionTitle(name))
		}
		_, sections[name], _ = strings.Cut(text, "\n\n") // without the link to the overview
	}
	return sections, nil
}

// writePages writes the overview, and beside it the chart and the page of each section.
func writePages(overview string, sections map[string]string) error {
	folder, base := filepath.Split(overview)
	link := "A program writes this page, and [the overview](../" + base + ") explains it.\n\n"
	files := map[string]string{base: overviewOf(sections), chartFile: headlineChart(sections)}
	for name, text := range sections {
		files[sectionFile(name)] = sectionTitle(name) + link + text
	}
	if err := os.MkdirAll(filepath.Join(folder, resultsFolder), 0o755); err != nil {
		return err
	}
	for file, text := range files {
		if err := os.WriteFile(filepath.Join(folder, file), []byte(text), 0o644); err != nil {
			return err
		}
	}
	return nil
}

// overviewOf returns the page with the headlines, the list of sections and the fixed texts.
func overviewOf(sections map[string]string) string {
	var page strings.Builder
	page.WriteString(head)
	fmt.Fprintf(&page, "![The leads of the following table as bars](%s)\n\n%s\n", chartFile, headlineTable(sections))
	fmt.Fprintln(&page, weakerTable(sections))
	var links []string
	for _, name := range slices.Sorted(maps.Keys(sections)) {
		links = append(links, fmt.Sprintf("[%s](%s)", name, sectionFile(name)))
	}
	fmt.Fprintf(&page, "## Sections\n\nEach page has its method, its machine and its tables: %s.\n", strings.Join(links, ", "))
	fmt.Fprintf(&page, "\n%s\n%s\n%s\n%s", otherComparisons, legend, commands, otherLibraries)
	return page.String()
}
