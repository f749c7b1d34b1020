package main

import (
	"errors"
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

const introduction = `A program writes this page, and [performance](../docs/performance.md) explains it. To measure all sections again, or some of them:

	go -C bench run . -o README.md
	go -C bench run . -o README.md ring lb
	BENCH_NETWORK=1 go -C bench run . -o README.md -count 3 network    # only on request, as root
	BENCH_JOB_RUNS=100000 go -C bench run . -o README.md -count 1 -bench Aged memory    # only on request
	BENCH_AGED_GROUPS=1 go -C bench run . -o README.md -count 1 -bench AgedGroups raft    # only on request
	go -C bench run . -o README.md -count 5 slow-disk    # only on request, with strace

The program saves each section as soon as it is measured. The flag -count sets the number of runs, and -bench selects tables. With both -bench and -o, a section keeps its other tables. A run of a whole section keeps the tables Aged and AgedGroups. The machine is a virtual one that shares its processors, so a lead can change by half or more between two runs. On another machine the values differ, and the ratios can differ too. The output of the program also has allocations and median latencies.

- The values are medians, and the best one of a row is **bold**. The lead can differ from the ratio of two medians.
- The time beside a rate is the processor time for one operation, of clients and servers together.
- A column in *italics* has a weaker guarantee, and its title says what it leaves out. It counts neither for the lead nor for the best value.
- A lead above 100 is left out, because the libraries then do different work.

Four comparisons have pages of their own: [pbft with CometBFT](pbft/README.md), [crdt/replicate with dskit](replicate/README.md), [gossip under faults](gossip/README.md), and the [hit rates of cache with a real TTL](cache/README.md).
`

const sectionHead = "## "

// readSections returns the sections of the page in a file, which need not exist.
func readSections(path string) (map[string]string, error) {
	page, err := os.ReadFile(path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	return splitSections(string(page)), nil
}

// splitSections returns the contents of a page's sections by their names.
func splitSections(page string) map[string]string {
	sections := map[string]string{}
	parts := strings.Split("\n"+page, "\n"+sectionHead)
	for _, part := range parts[1:] {
		name, content, _ := strings.Cut(part, "\n")
		sections[name] = strings.Trim(content, "\n") + "\n"
	}
	return sections
}

// writePage writes the sections below their headlines into a file, and the chart beside it.
func writePage(path string, sections map[string]string) error {
	var page strings.Builder
	page.WriteString(head)
	fmt.Fprintf(&page, "![The leads of the following table as bars](%s)\n\n%s\n", chartFile, headlineTable(sections))
	page.WriteString(introduction)
	for _, folder := range slices.Sorted(maps.Keys(sections)) {
		page.WriteString("\n" + sectionHead + folder + "\n\n" + sections[folder])
	}
	if err := os.WriteFile(path, []byte(page.String()), 0o644); err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(filepath.Dir(path), chartFile), []byte(headlineChart(sections)), 0o644)
}
