package main

import (
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// A plan says which benchmarks of a folder run, how often and how long.
type plan struct {
	bench, benchtime string
	count            int
	wrapper          []string // a command that starts the program of the benchmarks, if any
}

// matching returns the same plan for other benchmarks.
func (p plan) matching(bench string) plan {
	p.bench = bench
	return p
}

// sentence tells a reader of the page how the values were measured.
func (p plan) sentence() string {
	if p.count == 1 {
		return fmt.Sprintf("Each value is from one run with `-benchtime %s`.", p.benchtime)
	}
	return fmt.Sprintf("Each value is the median of %d runs with `-benchtime %s`.", p.count, p.benchtime)
}

// maxFailures is how many passes of a section are repeated because a peer has failed.
const maxFailures = 2

// A measurement has what the passes over a folder have found.
type measurement struct {
	results  []result
	failures []string // the benchmark of a peer for each pass that was repeated
}

// A pass runs the benchmarks that match a pattern once, and returns their output.
type pass func(pattern string) (string, error)

// repeat makes passes until each table has its runs, so that the implementations alternate. A table
// needs only one pass if its benchmark alternates them itself. A pass in which a peer fails counts for
// nothing. Any other failure ends the section.
func (p plan) repeat(run pass) (measurement, error) {
	var m measurement
	var outputs strings.Builder
	pattern := p.bench
	for passes := 0; passes < p.count; {
		output, err := run(pattern)
		if err != nil {
			peer := failedPeer(output)
			if peer == "" || len(m.failures) == maxFailures {
				return m, err
			}
			m.failures = append(m.failures, peer)
			continue
		}
		passes++
		outputs.WriteString(output)
		if m.results, err = parse(outputs.String()); err != nil {
			return m, err
		}
		if len(m.results) == 0 {
			return m, errors.New("no benchmark has run, so check the name of the folder and -bench")
		}
		unfinished := p.unfinishedTables(m.results)
		if len(unfinished) == 0 {
			break
		}
		pattern = p.patternOf(unfinished)
	}
	return m, nil
}

var failedColumn = regexp.MustCompile(`--- FAIL: Benchmark(\S+/impl=(\S+))`)

// failedPeer returns the name of a benchmark that has failed, unless one of ours has.
func failedPeer(output string) (benchmark string) {
	for _, m := range failedColumn.FindAllStringSubmatch(output, -1) {
		if strings.HasPrefix(m[2], ours) {
			return ""
		}
		benchmark = m[1]
	}
	return benchmark
}

// unfinishedTables lists the tables in which no result has all its runs.
func (p plan) unfinishedTables(results []result) (names []string) {
	for _, name := range unique(results, func(r result) string { return r.name }) {
		finished := only(results, func(r result) bool { return r.name == name && r.runs() >= p.count })
		if len(finished) == 0 {
			names = append(names, name)
		}
	}
	return names
}

// patternOf returns a pattern for some tables that keeps what -bench says about their rows and columns.
func (p plan) patternOf(tables []string) string {
	if strings.Contains(p.bench, "|") && strings.Contains(p.bench, "/") {
		return p.bench // each alternative can have rows of its own
	}
	pattern := "^Benchmark(" + strings.Join(tables, "|") + ")$"
	if _, rows, ok := strings.Cut(p.bench, "/"); ok {
		return pattern + "/" + rows
	}
	return pattern
}

// measure runs the benchmarks of one folder, showing their progress. It calls between before the first
// pass and after each one.
func (p plan) measure(folder string, between func() error) (measurement, error) {
	dir, err := os.MkdirTemp("", "bench")
	if err != nil {
		return measurement{}, err
	}
	defer func() { _ = os.RemoveAll(dir) }()
	program := filepath.Join(dir, "test")
	if _, err := runAndShow(exec.Command("go", "test", "-c", "-o", program, "./"+folder)); err != nil {
		return measurement{}, err
	}
	if err := between(); err != nil {
		return measurement{}, err
	}
	return p.repeat(func(pattern string) (string, error) {
		output, err := runAndShow(p.command(program, folder, pattern))
		return output, errors.Join(err, between())
	})
}

// command returns the command for one pass over the benchmarks that match a pattern.
func (p plan) command(program, folder, pattern string) *exec.Cmd {
	benchmarks := []string{program, "-test.run=^$", "-test.benchmem", "-test.bench=" + pattern, "-test.benchtime=" + p.benchtime}
	line := slices.Concat(p.wrapper, benchmarks)
	cmd := exec.Command(line[0], line[1:]...)
	cmd.Dir = folder
	cmd.Env = append(cmd.Environ(), fmt.Sprint("BENCH_RUNS=", p.count))
	return cmd
}

// runAndShow returns the output of a command, and copies it to the standard error.
func runAndShow(cmd *exec.Cmd) (string, error) {
	var output strings.Builder
	cmd.Stdout = io.MultiWriter(&output, os.Stderr)
	cmd.Stderr = os.Stderr
	if err := cmd.Run(); err != nil {
		return output.String(), fmt.Errorf("%s: %w", strings.Join(cmd.Args, " "), err)
	}
	return output.String(), nil
}
