package model

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// needSpin skips a test without spin and gcc. Spin needs gcc even for recorded runs, as its preprocessor.
func needSpin(t *testing.T) {
	t.Helper()
	for _, program := range []string{"spin", "gcc"} {
		if _, err := exec.LookPath(program); err != nil {
			require.Empty(t, os.Getenv("CI"), "CI must install %s", program)
			t.Skip(err)
		}
	}
}

// A protocol is the source of a model.
type protocol struct {
	folder string                     // has a settings.pml
	main   string                     // the file of the search
	goal   string                     // what a search that holds must have reached
	steps  func(output string) string // finds the counterexample in Spin's output
}

var raftProtocol = protocol{
	folder: "promela", main: "search.pml", steps: stepsIn,
	goal: "each term has a leader, each disk is lost, and an entry and the change are committed",
}

// A model is a temporary copy of the folder of a protocol, with the settings of one search.
type model struct {
	protocol
	ctx context.Context
	dir string
}

// newModel takes settings such as "VOTERS=4 LEAVING=A".
func (p protocol) newModel(t *testing.T, settings string) (model, error) {
	m := model{p, t.Context(), t.TempDir()}
	chosen, err := p.defineSettings(settings)
	if err != nil {
		return m, err
	}
	if err := os.CopyFS(m.dir, os.DirFS(p.folder)); err != nil {
		return m, err
	}
	return m, os.WriteFile(m.path("chosen.pml"), []byte(chosen), 0o600)
}

var settingValue = regexp.MustCompile(`^([0-9]+|[A-E](\+[A-E])*)$`)

// defineSettings returns the settings as macros. The preprocessor would ignore a misspelt one.
func (p protocol) defineSettings(settings string) (string, error) {
	declared, err := os.ReadFile(filepath.Join(p.folder, "settings.pml"))
	if err != nil {
		return "", err
	}
	var macros strings.Builder
	var names []string
	for setting := range strings.FieldsSeq(settings) {
		name, value, _ := strings.Cut(setting, "=")
		switch {
		case !bytes.Contains(declared, []byte("\n#ifndef "+name+"\n")):
			return "", fmt.Errorf("%s/settings.pml has no setting %s", p.folder, name)
		case !settingValue.MatchString(value):
			return "", fmt.Errorf("the value of %s must be a number, or nodes such as D+E", name)
		case slices.Contains(names, name):
			return "", fmt.Errorf("%s is set twice", name)
		}
		names = append(names, name)
		fmt.Fprintf(&macros, "#define %s (%s)\n", name, value)
	}
	return macros.String(), nil
}

func (m model) path(file string) string { return filepath.Join(m.dir, file) }

func (m model) command(program string, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(m.ctx, program, args...)
	cmd.Dir = m.dir
	return cmd
}

// run returns the output of a command, also in the error.
func run(cmd *exec.Cmd) (string, error) {
	output, err := cmd.CombinedOutput()
	if err != nil {
		return string(output), fmt.Errorf("%s: %w:\n%s", cmd, err, output)
	}
	return string(output), nil
}

var (
	stepLine   = regexp.MustCompile(`(?m)^([a-g][01]|candidate \d+|leader \d+|in the end,) .*`)
	printedLog = regexp.MustCompile(`<log (\d+) (\d+)>`)
)

// stepsIn returns what the model has printed in Spin's output, with names for the entries.
func stepsIn(output string) string {
	steps := strings.Join(stepLine.FindAllString(output, -1), "\n")
	return printedLog.ReplaceAllStringFunc(steps, func(text string) string {
		fields := printedLog.FindStringSubmatch(text)
		log, _ := strconv.Atoi(fields[1]) // both are digits
		perLeader, _ := strconv.Atoi(fields[2])
		return entryNames(log, perLeader)
	})
}

// entryNames calls the second entry of leader 1 "1.2", and the first entry of a running group "0.1".
func entryNames(log, perLeader int) string {
	var names []string
	if log&1 != 0 {
		names = append(names, "0.1")
	}
	for i := 0; log>>(i+1) != 0; i++ {
		if log>>(i+1)&1 != 0 {
			names = append(names, fmt.Sprintf("%d.%d", i/perLeader+1, i%perLeader+1))
		}
	}
	return strings.Join(names, " ")
}

func TestWrongSettingsAreRefused(t *testing.T) {
	for settings, want := range map[string]string{
		"VOTER=3":           "has no setting VOTER",
		"voters=3":          "has no setting voters",
		"=3":                "has no setting",
		"VOTERS":            "must be a number",
		"JOINT_PHASE=off":   "must be a number",
		"VOTERS=3 VOTERS=4": "is set twice",
	} {
		t.Run(settings, func(t *testing.T) {
			_, err := raftProtocol.newModel(t, settings)
			require.ErrorContains(t, err, want)
		})
	}
}

func TestStepsNameTheirEntries(t *testing.T) {
	output := "spin: trail ends\nb1 saves entry <log 16 2> from leader 2\nin the end, a0 has the log [<log 11 2>]\n"
	require.Equal(t, "b1 saves entry 2.2 from leader 2\nin the end, a0 has the log [0.1 1.1 2.1]", stepsIn(output))
}
