package model

import (
	"cmp"
	"errors"
	"flag"
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

var (
	quick    = flag.Bool("quick", false, "run the quick searches")
	long     = flag.Bool("long", false, "run the long searches")
	settings = flag.String("settings", "", "run one search with these settings of promela/settings.pml")
)

func TestQuickSearches(t *testing.T) {
	if !*quick {
		t.Skip("needs -quick")
	}
	raftProtocol.checkSearches(t, quickSearches, searchOptions{})
}

func TestLongSearches(t *testing.T) {
	if !*long {
		t.Skip("needs -long")
	}
	raftProtocol.checkSearches(t, longSearches, searchOptions{storeHashes: true})
}

// TestSettings runs a search of your own. It fails with the counterexample if there is one.
func TestSettings(t *testing.T) {
	if *settings == "" {
		t.Skip("needs -settings")
	}
	raftProtocol.checkOwnSearch(t, *settings)
}

func (p protocol) checkOwnSearch(t *testing.T, settings string) {
	needSpin(t)
	result, err := p.runSearch(t, settings, searchOptions{storeHashes: *long})
	require.NoError(t, err)
	if result.verdict != holds {
		t.Fatal(result)
	}
	t.Log(result)
}

func (p protocol) checkSearches(t *testing.T, searches []search, options searchOptions) {
	needSpin(t)
	for _, s := range searches {
		t.Run(s.name, func(t *testing.T) {
			t.Parallel()
			result, err := p.runSearch(t, s.settings, options)
			require.NoError(t, err)
			t.Logf("%s\n%v", s.settings, result)
			require.Equal(t, s.want, result.verdict)
		})
	}
}

func TestSearchThatShowsNothingFails(t *testing.T) {
	if !*quick {
		t.Skip("needs -quick")
	}
	needSpin(t)
	for _, test := range []struct {
		name, settings string
		options        searchOptions
		want           error
	}{
		{"too deep", "LEADERS=2", searchOptions{maxDepth: 60}, errCutShort},
		{"too large", "LEADERS=3", searchOptions{maxMegabytes: 80}, errCutShort},
		{"no commit", "LEADERS=2 ENTRIES=0", searchOptions{}, errGoalNotReached},
		{"no end of the change", "LEADERS=2 ENTRIES=1 LEAVING=C", searchOptions{}, errGoalNotReached},
	} {
		t.Run(test.name, func(t *testing.T) {
			t.Parallel()
			_, err := raftProtocol.runSearch(t, test.settings, test.options)
			require.ErrorIs(t, err, test.want)
		})
	}
}

func TestPageShowsARealCounterexample(t *testing.T) {
	if !*quick {
		t.Skip("needs -quick")
	}
	needSpin(t)
	page, err := os.ReadFile("../../docs/internals/raft-model.md")
	require.NoError(t, err)
	result, err := raftProtocol.runSearch(t, firstGroup(regexp.MustCompile(`-settings '(.*)'`), string(page)), searchOptions{})
	require.NoError(t, err)
	require.Contains(t, string(page), fmt.Sprintf("\t%s fails (%s states", result.verdict, result.states))
	shown := stepLine.FindAllString(strings.ReplaceAll(string(page), "\n\t", "\n"), -1)
	require.NotEmpty(t, shown)
	require.Subset(t, strings.Split(result.counterexample, "\n"), shown)
}

func TestUnsupportedSettingsFail(t *testing.T) {
	needSpin(t)
	_, err := raftProtocol.runSearch(t, "LEADERS=5", searchOptions{})
	require.ErrorContains(t, err, "LEADERS must be from 2 to 4")
}

// A verdict is holds, or the name of the invariant that fails.
type verdict string

const holds verdict = "holds"

// The invariants in promela/invariants.pml.
const (
	oneLeaderPerTerm     verdict = "oneLeaderPerTerm"
	leadersHaveCommitted verdict = "leadersHaveCommitted"
	someDiskHasCommitted verdict = "someDiskHasCommitted"
	commitIndexIsTrue    verdict = "commitIndexIsTrue"
)

var (
	errCutShort       = errors.New("the search was cut short: lower its bounds, or add -long")
	errGoalNotReached = errors.New("the search shows too little")
)

type searchOptions struct {
	storeHashes  bool // in the place of states, which needs a sixth of the memory
	maxDepth     int  // the default is 10,000 steps of Spin
	maxMegabytes int  // the default is 6,000
}

type searchResult struct {
	verdict            verdict
	states             string
	time               time.Duration // of the processor, without the compiler
	registeredLastDisk bool
	counterexample     string
}

func (r searchResult) String() string {
	size := fmt.Sprintf("%s states, %.1f s", r.states, r.time.Seconds())
	switch {
	case r.verdict != holds:
		return fmt.Sprintf("%s fails (%s):\n%s", r.verdict, size, r.counterexample)
	case r.registeredLastDisk:
		return fmt.Sprintf("holds (%s), and has reached a state in which the last new disk is registered", size)
	}
	return fmt.Sprintf("holds (%s)", size)
}

var (
	violation    = regexp.MustCompile(`assertion violated +\(?(\w+)`)
	storedStates = regexp.MustCompile(`(\S+) states, stored`)
	limitReached = regexp.MustCompile(`not completed|too small|MEMLIM|out of memory`)
)

func (p protocol) runSearch(t *testing.T, settings string, options searchOptions) (searchResult, error) {
	m, err := p.newModel(t, settings)
	if err != nil {
		return searchResult{}, err
	}
	if err := m.compileSearch(options); err != nil {
		return searchResult{}, err
	}
	tableBits := "-w23"
	if options.storeHashes {
		tableBits = "-w26"
	}
	// -E accepts states without a next step, and -n lists no unreached code.
	pan := m.command(m.path("pan"), "-E", "-n", tableBits, fmt.Sprint("-m", cmp.Or(options.maxDepth, 10_000)))
	output, err := run(pan)
	if err != nil {
		return searchResult{}, err
	}
	result := searchResult{
		verdict:            verdict(firstGroup(violation, output)),
		states:             firstGroup(storedStates, output),
		time:               pan.ProcessState.UserTime() + pan.ProcessState.SystemTime(),
		registeredLastDisk: strings.Contains(output, "registered the last disk"),
	}
	switch {
	case result.verdict != "":
		trail, err := run(m.command("spin", "-o2", "-t", "-T", p.main))
		result.counterexample = p.steps(trail)
		return result, err
	case limitReached.MatchString(output) || !strings.Contains(output, "errors: 0"):
		return result, fmt.Errorf("%w:\n%s", errCutShort, output)
	case !strings.Contains(output, "reached the goal"):
		return result, fmt.Errorf("%w: there is no run in which %s", errGoalNotReached, p.goal)
	}
	result.verdict = holds
	return result, nil
}

// compileSearch lets Spin write a C program for the search, and compiles it as pan.
func (m model) compileSearch(options searchOptions) error {
	// Without -o2, Spin resets variables that it takes for unused.
	output, err := run(m.command("spin", "-o2", "-a", m.main))
	if err != nil {
		return err
	}
	if strings.Contains(strings.ToLower(output), "error") {
		return fmt.Errorf("spin: %s", output)
	}
	// The model has only invariants, and all its steps use global variables, so no order can be skipped.
	args := []string{"-w", "-o", "pan", "pan.c", "-DSAFETY", "-DNOFAIR", "-DNOREDUCE", fmt.Sprint("-DMEMLIM=", cmp.Or(options.maxMegabytes, 6000))}
	if options.storeHashes {
		args = append(args, "-O2", "-DHC4")
		if err := m.useWideHash(); err != nil {
			return err
		}
	} else {
		args = append(args, "-O1")
	}
	_, err = run(m.command("gcc", args...))
	return err
}

// useWideHash selects Spin's hash of 64 bits. With its usual one of 32 bits, a search that stores
// only hashes skips up to 0.8% of the states.
func (m model) useWideHash() error {
	source, err := os.ReadFile(m.path("pan.c"))
	if err != nil {
		return err
	}
	changed := strings.ReplaceAll(string(source), "hasher = d_sfh;", "hasher = d_hash;")
	if strings.Contains(changed, "= d_sfh") || !strings.Contains(changed, "hasher = d_hash;") {
		return errors.New("cannot select the hash in this version of Spin")
	}
	return os.WriteFile(m.path("pan.c"), []byte(changed), 0o600)
}

// firstGroup returns what the parentheses of a pattern match first, or "".
func firstGroup(pattern *regexp.Regexp, text string) string {
	if match := pattern.FindStringSubmatch(text); match != nil {
		return match[1]
	}
	return ""
}
