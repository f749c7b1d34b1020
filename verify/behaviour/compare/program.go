package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"strings"

	"github.com/parley-go/parley/verify/behaviour/internal/report"
)

// A program runs one family of a build of the situations.
type program struct {
	path   string
	family string
}

var causeOfCrash = regexp.MustCompile(`(?m)^(panic|fatal error): .*`)

// run returns one result for each seed. A situation that ends the process counts as crashed, and
// a new process goes on with the next seed.
func (p program) run(firstSeed, seeds, luck int) ([]report.Result, error) {
	var results []report.Result
	for len(results) < seeds {
		cmd := exec.Command(p.path, "-test.timeout=0")
		cmd.Env = append(os.Environ(),
			"GOMAXPROCS=1",
			"BEHAVIOUR_ONLY=^"+regexp.QuoteMeta(p.family)+"$",
			fmt.Sprint("BEHAVIOUR_SEED=", firstSeed+len(results)),
			fmt.Sprint("BEHAVIOUR_SEEDS=", seeds-len(results)),
			fmt.Sprint("BEHAVIOUR_ROUND=", luck),
		)
		out, exitErr := cmd.CombinedOutput()
		if cmd.ProcessState == nil {
			return nil, exitErr
		}
		lines, err := parseOutput(out)
		if err != nil {
			return nil, err
		}
		for _, line := range lines {
			results = append(results, *line.Result)
		}
		if len(results) == seeds {
			break
		}
		if exitErr == nil {
			return nil, errors.New("only the old tree has this family")
		}
		results = append(results, report.Result{
			Seed:      firstSeed + len(results),
			Situation: fmt.Sprintf("%v: %s", exitErr, causeOfCrash.Find(out)),
			Measures:  map[string]float64{report.Crashed: 1},
		})
	}
	return results, nil
}

// listFamilies returns the families of a build whose names match a regular expression.
func listFamilies(path, only string) ([]report.Family, error) {
	_, err := regexp.Compile(only)
	if err != nil {
		return nil, fmt.Errorf("ONLY: %w", err)
	}
	cmd := exec.Command(path)
	cmd.Env = append(os.Environ(), "BEHAVIOUR_LIST=1", "BEHAVIOUR_ONLY="+only)
	out, err := cmd.CombinedOutput()
	if err != nil {
		return nil, fmt.Errorf("list the families: %w\n%s", err, out)
	}
	lines, err := parseOutput(out)
	if err != nil {
		return nil, err
	}
	var families []report.Family
	for _, line := range lines {
		families = append(families, *line.Family)
	}
	return families, nil
}

// parseOutput skips the lines of the package testing.
func parseOutput(out []byte) ([]report.Line, error) {
	var lines []report.Line
	for text := range strings.Lines(string(out)) {
		text, isReport := strings.CutPrefix(text, report.Prefix)
		if !isReport {
			continue
		}
		var line report.Line
		err := json.Unmarshal([]byte(text), &line)
		if err != nil {
			return nil, fmt.Errorf("read the line %q: %w", text, err)
		}
		lines = append(lines, line)
	}
	return lines, nil
}
