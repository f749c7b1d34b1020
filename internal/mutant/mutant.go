// Package mutant plants bugs into copies of source files, to check that tests find them.
package mutant

import (
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// A Bug replaces the text Old, which occurs once in File, by New. Test has to find it.
type Bug struct{ Test, Name, File, Old, New string }

// Check checks that the source lines of the bugs exist. If plant is true, it also runs the test of
// each bug with up to 500 seeds, and fails unless that test fails.
func Check(t *testing.T, plant bool, bugs []Bug) {
	for _, bug := range bugs {
		t.Run(bug.Name, func(t *testing.T) {
			source, err := os.ReadFile(bug.File)
			if count := strings.Count(string(source), bug.Old); count != 1 {
				t.Fatalf("%s has %q %d times (%v)", bug.File, bug.Old, count, err)
			}
			if !plant {
				return
			}
			overlay, err := writeOverlay(t.TempDir(), bug.File, strings.Replace(string(source), bug.Old, bug.New, 1))
			if err != nil {
				t.Fatal(err)
			}
			search := exec.CommandContext(t.Context(), "go", "test", "-vet=off", "-overlay", overlay, "-run", "^"+bug.Test+"$", ".")
			search.Env = append(os.Environ(), "SIM_SEED=1", "SIM_SEEDS=500")
			output, _ := search.CombinedOutput() // the status is the same if the copy does not compile
			if !strings.Contains(string(output), "--- FAIL: "+bug.Test) {
				t.Fatalf("the bug was not found:\n%s", output)
			}
			t.Logf("%s %s", regexp.MustCompile(`seed \d+ failed`).Find(output), regexp.MustCompile(`(invariant|Error:|panic: ).*`).Find(output))
		})
	}
}

// writeOverlay returns a file for go build -overlay that replaces one source file.
func writeOverlay(dir, file, source string) (path string, err error) {
	original, err := filepath.Abs(file)
	if err != nil {
		return "", err
	}
	changed, path := filepath.Join(dir, "bug.go"), filepath.Join(dir, "overlay.json")
	if err := os.WriteFile(changed, []byte(source), 0o600); err != nil {
		return "", err
	}
	list, _ := json.Marshal(map[string]map[string]string{"Replace": {original: changed}}) // strings never fail
	return path, os.WriteFile(path, list, 0o600)
}
