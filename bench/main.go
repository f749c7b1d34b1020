// Command bench compares this library with others and prints the results as Markdown:
//
//	go -C bench run .                      all tables, with the medians of three runs
//	go -C bench run . ring                 the tables of one package
//	go -C bench run . -bench Owner ring    some of them
//	go -C bench run . -o README.md         into the README
//	go -C bench run . -o README.md ring    one section of it
//
// All libraries of a section run one after the other. On a shared machine, only ratios from the
// same run can be compared. Each section begins with the package comment of its benchmarks, which
// states their method, and each table with the comment of its benchmark.
package main

import (
	"bytes"
	"errors"
	"flag"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

func main() {
	var p plan
	flag.StringVar(&p.bench, "bench", ".", "which benchmarks, a regular expression as for go test")
	flag.IntVar(&p.count, "count", 3, "how often each is run; the table shows medians")
	flag.StringVar(&p.benchtime, "benchtime", "300ms", "how long each run lasts, as for go test")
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
	var err error
	switch {
	case *onlyHeadlines && (*out == "" || len(folders) > 0):
		err = errors.New("-headlines needs -o, and takes no folders")
	case *out == "":
		err = printSections(folders, p)
	default:
		err = updatePage(*out, folders, p)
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
		if e.IsDir() && e.Name() != "testdata" && e.Name() != "internal" && errors.Is(err, fs.ErrNotExist) {
			folders = append(folders, e.Name())
		}
	}
	return folders
}

// A plan says which benchmarks of a folder run, how often and how long.
type plan struct {
	bench, benchtime string
	count            int
}

// printSections measures each folder, and prints its section.
func printSections(folders []string, p plan) error {
	for _, folder := range folders {
		section, err := measureSection(folder, p)
		if err != nil {
			return err
		}
		fmt.Print(sectionHead + folder + "\n\n" + section + "\n")
	}
	return nil
}

// updatePage replaces the section of each folder in a file, and keeps the others. It saves each
// section at once, and goes on after a folder has failed, so that a long run is not lost.
func updatePage(path string, folders []string, p plan) error {
	sections, err := readSections(path)
	if err != nil {
		return err
	}
	if len(folders) == 0 {
		return writePage(path, sections)
	}
	var failures []error
	for _, folder := range folders {
		section, err := measureSection(folder, p)
		if err != nil {
			failures = append(failures, err)
			continue
		}
		sections[folder] = section
		if err := writePage(path, sections); err != nil {
			return err
		}
	}
	return errors.Join(failures...)
}

// measureSection returns the method and the tables of a folder.
func measureSection(folder string, p plan) (string, error) {
	m, err := readMethod(folder)
	if err != nil {
		return "", err
	}
	modules, err := versions(folder)
	if err != nil {
		return "", err
	}
	var section strings.Builder
	fmt.Fprintf(&section, "%s\n%s", m.section, origin())
	fmt.Fprintf(&section, " Each value is the median of %d runs with `-benchtime %s`.\n", p.count, p.benchtime)
	if p.bench != "." {
		fmt.Fprintf(&section, "\nThe run included only the benchmarks that match `%s`.\n", p.bench)
	}
	if len(modules) > 0 {
		fmt.Fprintf(&section, "\nVersions: %s.\n", strings.Join(modules, ", "))
	}
	results, err := measure(folder, p)
	if err != nil {
		return "", err
	}
	writeTables(&section, results, m.tables)
	return section.String(), nil
}

// measure runs the benchmarks of one folder, showing their progress.
func measure(folder string, p plan) ([]result, error) {
	cmd := exec.Command("go", "test", "./"+folder, "-run", "^$", "-bench", p.bench, "-benchmem",
		"-benchtime", p.benchtime, "-count", fmt.Sprint(p.count), "-timeout", "60m")
	var out bytes.Buffer
	cmd.Stdout = io.MultiWriter(&out, os.Stderr)
	cmd.Stderr = os.Stderr
	if err := cmd.Run(); err != nil {
		return nil, fmt.Errorf("%s: %w", strings.Join(cmd.Args, " "), err)
	}
	return parse(out.String())
}
