// Package mutant plants bugs into copies of source files, to check that tests find them.
package mutant

import (
	"cmp"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// A Bug replaces the text Old, which occurs once in File, by New. Test has to find it.
type Bug struct {
	Test, Name, File, Old, New string

	Also  []Edit   // for a fault that the code prevents in several places
	Seed  int      // the first seed, if earlier ones would only take time
	Seeds int      // the number of seeds in which Test has to find the bug; the default is 500
	Flags []string // further flags of go test
	Want  string   // the output of the test must match this regular expression
}

// An Edit replaces the text Old, which occurs once in File, by New.
type Edit struct{ File, Old, New string }

// Check checks that the source lines of the bugs exist. If plant is true, it also runs the test of
// each bug, and fails unless that test fails.
func Check(t *testing.T, plant bool, bugs []Bug) {
	for _, bug := range bugs {
		t.Run(bug.Name, func(t *testing.T) {
			sources, err := bug.changedSources()
			if err != nil {
				t.Fatal(err)
			}
			if !plant {
				return
			}
			overlay, err := writeOverlay(t.TempDir(), sources)
			if err != nil {
				t.Fatal(err)
			}
			args := []string{"test", "-vet=off", "-timeout=1h", "-overlay", overlay, "-run", "^" + bug.Test + "$", "."}
			search := exec.CommandContext(t.Context(), "go", append(args, bug.Flags...)...)
			search.Env = append(os.Environ(), fmt.Sprint("SIM_SEED=", max(bug.Seed, 1)), fmt.Sprint("SIM_SEEDS=", cmp.Or(bug.Seeds, 500)))
			output, _ := search.CombinedOutput() // the status is the same if the copy does not compile
			if !strings.Contains(string(output), "--- FAIL: "+bug.Test) || !regexp.MustCompile(bug.Want).Match(output) {
				t.Fatalf("the bug was not found:\n%s", output)
			}
			t.Logf("%s %s", regexp.MustCompile(`seed \d+( failed|:)`).Find(output), regexp.MustCompile(`(invariant|Error:|panic: ).*`).Find(output))
		})
	}
}

// changedSources returns the contents of the files with the bug, by their names.
func (b Bug) changedSources() (map[string]string, error) {
	sources := map[string]string{}
	for _, edit := range append([]Edit{{b.File, b.Old, b.New}}, b.Also...) {
		source, changed := sources[edit.File]
		if !changed {
			content, err := os.ReadFile(edit.File)
			if err != nil {
				return nil, err
			}
			source = string(content)
		}
		if count := strings.Count(source, edit.Old); count != 1 {
			return nil, fmt.Errorf("%s has %q %d times", edit.File, edit.Old, count)
		}
		sources[edit.File] = strings.Replace(source, edit.Old, edit.New, 1)
	}
	return sources, nil
}

// writeOverlay returns a file for go build -overlay that replaces source files.
func writeOverlay(dir string, sources map[string]string) (path string, err error) {
	replace := map[string]string{}
	for file, source := range sources {
		original, err := filepath.Abs(file)
		if err != nil {
			return "", err
		}
		changed := filepath.Join(dir, fmt.Sprintf("bug%d.go", len(replace)))
		if err := os.WriteFile(changed, []byte(source), 0o600); err != nil {
			return "", err
		}
		replace[original] = changed
	}
	path = filepath.Join(dir, "overlay.json")
	list, _ := json.Marshal(map[string]map[string]string{"Replace": replace}) // strings never fail
	return path, os.WriteFile(path, list, 0o600)
}
