package table

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
)

// BenchmarkSize runs one member in a process of its own, with keys of 16 bytes in a random order, and values of
// 100. Only MaxBytes and etcd's quota are raised, so etcd is never compacted. One column has a GOMEMLIMIT of
// 320 MiB. That is about half of etcd's peak, and far below the manual's advice, which has room for
// larger rows and for a follower. etcd has no such limit. It runs only on request:
//
//	BENCH_SIZE=1 go -C bench run . -o README.md -count 3 -bench 'Size$' table
//
// Four callers load the rows, 100 in each transaction. Then 64 callers put random rows, and µs-per-put is the inverse
// of their rate. That rate and the bytes for the disk cover at least 400,000 puts, and for raft/table whole periods from
// the end of one snapshot to the end of another. After half a period more, the process ends without a stop. A restart
// lasts until a linearizable read has succeeded, with the files in the system's cache.
//
// Memory is the resident peak. For etcd it includes the mapped pages of its file, which the system can drop. Both
// run in the same program, whose code counts too. If BENCH_RELEASE names a folder with an earlier release, that gets
// the column "parley-release". The published one is v0.19.0.
func BenchmarkSize(b *testing.B) { compareSizes(b, 1_000_000, "320MiB") }

// BenchmarkSize10M is Size with 10 million rows, and a GOMEMLIMIT of 2,300 MiB:
//
//	BENCH_SIZE=1 go -C bench run . -o README.md -count 1 -bench Size10M table
func BenchmarkSize10M(b *testing.B) {
	if testing.Short() {
		b.Skip("Size runs the same code")
	}
	compareSizes(b, 10_000_000, "2300MiB")
}

// A sizeColumn is a way to run internal/member.
type sizeColumn struct{ name, program, store, memoryLimit string }

func compareSizes(b *testing.B, rows int, memoryLimit string) {
	switch {
	case runtime.GOOS != "linux":
		b.Skip("the figures come from /proc")
	case testing.Short():
		rows = 200
	case os.Getenv("BENCH_SIZE") == "":
		b.Skip("BENCH_SIZE is not set")
	}
	program := buildMember(b)
	columns := []sizeColumn{
		{"parley", program, "parley", "off"},
		{"parley/with=GOMEMLIMIT", program, "parley", memoryLimit},
		{"etcd", program, "etcd", "off"},
	}
	if release := os.Getenv("BENCH_RELEASE"); release != "" {
		columns = append(columns, sizeColumn{"parley-release", buildMember(b, "-modfile", moduleWith(b, release)), "parley", "off"})
	}
	for _, c := range columns {
		b.Run(fmt.Sprintf("rows=%d/impl=%s", rows, c.name), func(b *testing.B) {
			figures := map[string]float64{"ns/op": 0}
			for b.Loop() {
				dir := filepath.Join(b.TempDir(), "data")
				for _, step := range []string{"write", "restart"} {
					require.NoError(b, json.Unmarshal(c.run(b, step, dir, rows), &figures))
				}
			}
			for unit, value := range figures {
				b.ReportMetric(value, unit)
			}
		})
	}
}

func (c sizeColumn) run(b *testing.B, step, dir string, rows int) (output []byte) {
	cmd := exec.CommandContext(b.Context(), c.program, c.store, step, dir, fmt.Sprint(rows))
	cmd.Env = append(cmd.Environ(), "GOMEMLIMIT="+c.memoryLimit, "GOGC=100")
	cmd.Stderr = os.Stderr
	output, err := cmd.Output()
	require.NoError(b, err, step)
	return output
}

func buildMember(b *testing.B, flags ...string) (program string) {
	program = filepath.Join(b.TempDir(), "member")
	runGo(b, slices.Concat([]string{"build", "-ldflags=-w", "-o", program}, flags, []string{"../internal/member"})...)
	return program
}

// moduleWith returns a copy of go.mod that takes the library from another folder.
func moduleWith(b *testing.B, library string) (file string) {
	dir := b.TempDir()
	for _, name := range []string{"go.mod", "go.sum"} {
		text, err := os.ReadFile(filepath.Join("..", name))
		require.NoError(b, err)
		require.NoError(b, os.WriteFile(filepath.Join(dir, name), text, 0o600))
	}
	file = filepath.Join(dir, "go.mod")
	runGo(b, "mod", "edit", "-replace", "github.com/parley-go/parley="+library, file)
	return file
}

func runGo(b *testing.B, arguments ...string) {
	output, err := exec.Command("go", arguments...).CombinedOutput()
	require.NoError(b, err, "%s", output)
}
