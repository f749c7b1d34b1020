// Command bench compares this library with others and prints the results as Markdown:
//
//	go -C bench run .                      all tables, with the medians of seven runs
//	go -C bench run . ring                 the tables of one package
//	go -C bench run . -bench Owner ring    some of them
//	go -C bench run . -o README.md         into the README and the pages in results/
//	go -C bench run . -o README.md ring    one of those pages
//	go -C bench run . -count 5 slow-disk   some rows of several packages, with slower syncs
//
// Each section begins with the package comment of its benchmarks, which states their method, and each
// table with the comment of its benchmark. A benchmark is named Name/param=value/.../impl=name. If an
// implementation has a weaker guarantee, /without=text follows. If ours has a setting whose lead the
// table should show too, /with=setting follows. A rate comes with the metric cpu-µs/op.
//
// The implementations alternate, because the program makes a pass over the benchmarks of a folder for
// each run, in a new process. A benchmark with a costly start can instead make all runs in one pass.
// It finds their number in the variable BENCH_RUNS.
package main

import (
	"errors"
	"flag"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

func main() {
	var p plan
	flag.StringVar(&p.bench, "bench", ".", "which benchmarks, a regular expression as for go test")
	flag.IntVar(&p.count, "count", 7, "how often each is run; the table shows medians, and the range of the lead")
	flag.StringVar(&p.benchtime, "benchtime", "200ms", "how long each run lasts, as for go test")
	out := flag.String("o", "", "write the overview to this `file`, and the sections to results/ beside it")
	onlyHeadlines := flag.Bool("headlines", false, "measure nothing, and write the overview of -o from the saved sections")
	flag.Usage = func() {
		fmt.Fprintln(os.Stderr, "usage: go -C bench run . [flags] [folder ...]")
		flag.PrintDefaults()
	}
	flag.Parse()
	folders := flag.Args()
	if len(folders) == 0 && !*onlyHeadlines {
		folders = slices.DeleteFunc(benchFolders(), isSwitchedOff)
	}
	var err error
	switch {
	case *onlyHeadlines && (*out == "" || len(folders) > 0):
		err = errors.New("-headlines needs -o, and takes no folders")
	case p.count < 1:
		err = fmt.Errorf("-count is %d, but must be at least 1", p.count)
	case *out == "":
		err = printSections(folders, p)
	default:
		err = updatePages(*out, folders, p)
	}
	if err != nil {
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
		if e.IsDir() && !slices.Contains([]string{"testdata", "internal", resultsFolder}, e.Name()) && errors.Is(err, fs.ErrNotExist) {
			folders = append(folders, e.Name())
		}
	}
	return folders
}

// isSwitchedOff reports whether a folder runs only on request, and has not been requested.
func isSwitchedOff(folder string) bool {
	return folder == "network" && os.Getenv("BENCH_NETWORK") == ""
}

// printSections measures each folder, and prints its section.
func printSections(folders []string, p plan) error {
	for _, folder := range folders {
		section, err := measureSection(folder, p)
		if err != nil {
			return err
		}
		fmt.Print(sectionTitle(folder) + section.String() + "\n")
	}
	return nil
}

// updatePages replaces the page of each folder, and keeps the others. With -bench, it
// replaces only the tables that it has measured. It saves each section at once,
// and goes on after a folder has failed, so that a long run is not lost.
func updatePages(path string, folders []string, p plan) error {
	sections, err := readSections(path)
	if err != nil {
		return err
	}
	if len(folders) == 0 {
		return writePages(path, sections)
	}
	var failures []error
	for _, folder := range folders {
		section, err := measureSection(folder, p)
		if err != nil {
			failures = append(failures, err)
			continue
		}
		name := strings.ReplaceAll(filepath.Clean(folder), string(filepath.Separator), "-")
		sections[name] = section.update(sections[name], p.bench == ".")
		if err := writePages(path, sections); err != nil {
			return err
		}
	}
	return errors.Join(failures...)
}

// measureSection returns the method and the tables of a folder, or those of slowDiskSection.
func measureSection(name string, p plan) (section, error) {
	if name == slowDiskSection {
		return measureSlowDisk(p)
	}
	m, err := readMethod(name)
	if err != nil {
		return section{}, err
	}
	return measureParts(m, []part{{name, p.bench}}, p)
}

// A part has the benchmarks of a folder that match a pattern.
type part struct{ folder, bench string }

// measureParts returns a section with the tables of all parts.
func measureParts(m method, parts []part, p plan) (section, error) {
	var folders []string
	for _, part := range parts {
		folders = append(folders, part.folder)
	}
	modules, err := versions(folders...)
	if err != nil {
		return section{}, err
	}
	facts := []string{origin(), p.sentence()}
	var syncs syncTimes
	var failures []string
	var tables strings.Builder
	for _, part := range parts {
		between := func() error { return nil }
		if slices.Contains(foldersThatSync, filepath.Clean(part.folder)) {
			between = syncs.sample
		}
		measured, err := p.matching(part.bench).measure(part.folder, between)
		if err != nil {
			return section{}, err
		}
		failures = append(failures, measured.failures...)
		writeTables(&tables, measured.results, m.tables)
	}
	if len(syncs) > 0 {
		facts = append(facts, syncs.sentence())
	}
	for _, benchmark := range failures {
		facts = append(facts, fmt.Sprintf("A pass was repeated because `%s` failed.", benchmark))
	}
	if p.bench != "." {
		facts = append(facts, fmt.Sprintf("The run included only the benchmarks that match `%s`.", p.bench))
	}
	return section{m.section, strings.Join(facts, " "), modules, tables.String()}, nil
}
