package lint

import (
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// The step api of CI accepts a break only if the newest entry of the changelog has its whole name.
func TestUnnamedBreaksAreFound(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("the scripts of CI need the tools of GNU")
	}
	t.Chdir(repository)
	changelog := filepath.Join(t.TempDir(), "CHANGELOG.md")
	require.NoError(t, os.WriteFile(changelog, []byte("## Unreleased\n"+
		"`retry.Policy.Elapsed`, `mem.Transport.Itself`, `crdt.ORMap.Len`, `parley backup -addr`, `parley_lb_backends`\n"+
		"and `parley/trace/otel` are gone. `ring` is faster.\n"+
		"## v0.1.0\n`ring.Source` is gone.\n"), 0o644))
	for change, isNamed := range map[string]bool{
		"retry.Policy.Elapsed: removed":                   true,
		"transport/mem.(*Transport).Itself: removed":      true,
		"crdt.(*ORMap[K, V]).Len: removed":                true,
		"parley backup -addr: removed":                    true,
		"metric parley_lb_backends{state}: removed":       true,
		"package trace/otel: removed":                     true,
		"retry.Policy: removed":                           false,
		"retry.Policy: old is comparable, new is not":     false,
		"retry.Policy.Elapse: removed":                    false,
		"parley backup: removed":                          false,
		"package ring: removed":                           false,
		"ring.Source: removed":                            false,
		"metric parley_lb_backends_total{state}: removed": false,
	} {
		t.Run(change, func(t *testing.T) {
			script := exec.Command("bash", ".ci/unnamed-breaks", changelog)
			script.Stdin = strings.NewReader(change + "\n")
			unnamed, err := script.Output()
			require.NoError(t, err)
			require.Equal(t, isNamed, len(unnamed) == 0, "%s", unnamed)
		})
	}
}
