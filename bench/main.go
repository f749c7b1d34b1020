// Command bench compares this library with others and prints the results as Markdown:
//
//	go -C bench run .                      all tables, with the medians of three runs
//	go -C bench run . ring                 the tables of one package
//	go -C bench run . -bench Owner ring    some of them
//	go -C bench run . -o README.md         into the README
//	go -C bench run . -o README.md ring    one section of it
//
// All libraries run one after the other in the same process. On a shared machine, only
// ratios from the same run can be compared.
package main

import (
	"bytes"
	"errors"
	"flag"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"time"
)

func main() {
	bench := flag.String("bench", ".", "which benchmarks, a regular expression as for go test")
	count := flag.Int("count", 3, "how often each is run; the table shows medians")
	benchtime := flag.String("benchtime", "300ms", "how long each run lasts, as for go test")
	out := flag.String("o", "", "write to this `file` instead of the standard output")
	onlyHeadlines := flag.Bool("headlines", false, "measure nothing, and write the top of the file of -o from its tables")
	flag.Usage = func() {
		fmt.Fprintln(os.Stderr, "usage: go -C bench run . [flags] [folder ...]")
		flag.PrintDefaults()
	}
	flag.Parse()
	folders := flag.Args()
	if len(folders) == 0 && !*onlyHeadlines {
		folders = benchFolders()
	}
	if err := run(folders, *bench, *count, *benchtime, *out); err != nil {
		fmt.Fprintln(os.Stderr, "bench:", err)
		os.Exit(1)
	}
}

// benchFolders lists the folders with comparisons, one for each package. It leaves out those that are
// modules of their own.
func benchFolders() (folders []string) {
	entries, _ := os.ReadDir(".")
	for _, e := range entries {
		_, err := os.Stat(filepath.Join(e.Name(), "go.mod"))
		if e.IsDir() && e.Name() != "testdata" && errors.Is(err, fs.ErrNotExist) {
			folders = append(folders, e.Name())
		}
	}
	return folders
}

// run measures the benchmarks of each folder and prints a section for it. If out is a
// file, run replaces these sections in it and keeps the others.
func run(folders []string, bench string, count int, benchtime, out string) error {
	sections := map[string]string{}
	if out != "" {
		page, err := os.ReadFile(out)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		sections = splitSections(string(page))
	}
	for _, folder := range folders {
		results, err := measure(folder, bench, count, benchtime)
		if err != nil {
			return err
		}
		var section strings.Builder
		fmt.Fprintf(&section, "%s\n", origin())
		writeTables(&section, results)
		sections[folder] = section.String()
	}
	var page strings.Builder
	page.WriteString(head)
	if out != "" {
		fmt.Fprintf(&page, "![The leads of the following table as bars](%s)\n\n%s\n", chartFile, headlineTable(sections))
	}
	page.WriteString(method)
	for _, folder := range slices.Sorted(maps.Keys(sections)) {
		page.WriteString("\n" + sectionHead + folder + "\n\n" + sections[folder])
	}
	if out == "" {
		_, err := os.Stdout.WriteString(page.String())
		return err
	}
	if err := os.WriteFile(filepath.Join(filepath.Dir(out), chartFile), []byte(headlineChart(sections)), 0o644); err != nil {
		return err
	}
	return os.WriteFile(out, []byte(page.String()), 0o644)
}

const sectionHead = "## "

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

// measure runs the benchmarks of one folder, showing their progress.
func measure(folder, bench string, count int, benchtime string) ([]result, error) {
	cmd := exec.Command("go", "test", "./"+folder, "-run", "^$", "-bench", bench, "-benchmem",
		"-benchtime", benchtime, "-count", fmt.Sprint(count), "-timeout", "60m")
	var out bytes.Buffer
	cmd.Stdout = io.MultiWriter(&out, os.Stderr)
	cmd.Stderr = os.Stderr
	if err := cmd.Run(); err != nil {
		return nil, fmt.Errorf("%s: %w", strings.Join(cmd.Args, " "), err)
	}
	return parse(out.String())
}

const head = `# Benchmarks

The lead says how many times better Parley is than the best other library in the same run. Below 1, the other one is better.

`

const method = `To measure all sections again, or some of them:

	go -C bench run . -o README.md
	go -C bench run . -o README.md ring lb

The values are medians, and the best one of a row is **bold**. On another machine the values differ, but the ratios within a table are similar.

Two comparisons are modules of their own: [pbft with CometBFT](pbft/README.md), and [crdt/replicate with dskit](replicate/README.md). The [hit rates of cache with a real TTL](cache/README.md) have a page of their own.
`

// origin says where the figures of a section come from.
func origin() string {
	return fmt.Sprintf("%s, %d CPUs, %s; commit %s, %s.", cpu(), runtime.NumCPU(), runtime.Version(), commit(), time.Now().UTC().Format(time.DateOnly))
}

func cpu() string {
	info, err := os.ReadFile("/proc/cpuinfo")
	if err != nil {
		return runtime.GOARCH
	}
	for line := range strings.Lines(string(info)) {
		if name, value, ok := strings.Cut(line, ":"); ok && strings.TrimSpace(name) == "model name" {
			return strings.TrimSpace(value)
		}
	}
	return runtime.GOARCH
}

func commit() string {
	out, err := exec.Command("git", "describe", "--always", "--dirty").Output()
	if err != nil {
		return "unknown"
	}
	return strings.TrimSpace(string(out))
}
