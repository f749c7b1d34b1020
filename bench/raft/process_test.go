package raft_test

import (
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
)

// sameProcess is the variable that keeps cells in the present process. Set it to profile one.
const sameProcess = "BENCH_SAME_PROCESS"

// metricsOfOneRun finds the values and units that follow the number of iterations.
var metricsOfOneRun = regexp.MustCompile(`(?m) 1\t(.* op/s.*)$`)

// runInOwnProcess is like b.Run, but starts a process for the cell. Otherwise a column would inherit the
// heap of the one before it, and save its page faults. The cell must report op/s.
func runInOwnProcess(b *testing.B, name string, cell func(b *testing.B)) {
	if os.Getenv(sameProcess) != "" {
		b.Run(name, cell)
		return
	}
	b.Run(name, func(b *testing.B) {
		program, err := os.Executable()
		require.NoError(b, err)
		pattern := "^" + strings.ReplaceAll(regexp.QuoteMeta(b.Name()), "/", "$/^") + "$"
		for b.Loop() {
			syscall.Sync() // the disk may still be deleting the files of the cell before
			cmd := exec.CommandContext(b.Context(), program, "-test.run=^$", "-test.bench="+pattern,
				"-test.benchtime=1x", "-test.benchmem", "-test.short="+strconv.FormatBool(testing.Short()))
			cmd.Env = append(cmd.Environ(), sameProcess+"=1")
			output, err := cmd.CombinedOutput()
			require.NoError(b, err, "%s", output)
			reportMetricsOf(b, string(output))
		}
	})
}

func reportMetricsOf(b *testing.B, output string) {
	found := metricsOfOneRun.FindStringSubmatch(output)
	require.NotNil(b, found, "the process has reported no rate:\n%s", output)
	b.ReportMetric(0, "ns/op")
	for pair := range slices.Chunk(strings.Fields(found[1]), 2) {
		value, err := strconv.ParseFloat(pair[0], 64)
		require.NoError(b, err)
		b.ReportMetric(value, pair[1])
	}
}
