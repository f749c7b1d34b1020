package main

import (
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

const asProgram = "STOREDDATA_MAIN"

func TestMain(m *testing.M) {
	if os.Getenv(asProgram) != "" {
		main()
		return
	}
	m.Run()
}

// ".ci/run data" runs only the kinds that a release has. A new kind must work before it is released.
func TestNewestKindsReadWhatTheyWrite(t *testing.T) {
	for _, kind := range []string{"crdt/replicate", "pbft", "quorum/export"} {
		t.Run(kind, func(t *testing.T) {
			folder := t.TempDir()
			run := func(verb string) string {
				var stderr strings.Builder
				program := exec.CommandContext(t.Context(), os.Args[0], verb, kind, folder)
				program.Env, program.Stderr = append(os.Environ(), asProgram+"=1"), &stderr
				output, err := program.Output()
				require.NoError(t, err, stderr.String())
				return string(output)
			}
			written := run("write")
			require.Contains(t, written, "node-19")
			require.Equal(t, written, run("read"))
		})
	}
}
