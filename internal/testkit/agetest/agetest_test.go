package agetest

import (
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"runtime"
	"testing"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

const testManual = manualHeading + `
| What grows | By how much |
|---|---|
| A list | 10,000 bytes in memory and 100 bytes encoded |
| A copied list | 10,000 bytes in memory. Calls cost more. |

## Another section

| A file | 10,000 bytes on disk |
`

func errorOf(system System) error {
	_, err := run(testManual, 4, system)
	return err
}

func TestEachKindOfGrowthFails(t *testing.T) {
	var kept [][]byte
	var total, age int64
	dir := t.TempDir()
	err := errorOf(System{
		Dir:     dir,
		Sent:    func() int64 { return total },
		Encoded: func() int64 { return 100 * age },
		Event: func(i int) error {
			age = int64(i)
			total += 100 * age
			kept = append(kept, make([]byte, 1000*i))
			go func() { <-t.Context().Done() }()
			file, err := os.Create(filepath.Join(dir, fmt.Sprint(i)))
			require.NoError(t, err)
			t.Cleanup(func() { file.Close() })
			return file.Truncate(10_000)
		},
	})
	runtime.KeepAlive(kept)
	for m, rule := range rules {
		if measure(m) != openFiles || runtime.GOOS != "windows" {
			require.ErrorContains(t, err, rule.name+": ")
		}
	}
}

func TestGrowthPassesOnlyAsTheManualStatesIt(t *testing.T) {
	young := sample{10, [measures]int64{heap: 1e5, encoded: 1000, allocated: 1e4}}
	for _, c := range []struct {
		row     string
		old     [measures]int64
		failure string
	}{
		{"A list", [measures]int64{heap: 1e6, encoded: 1e4}, ""},
		{"A list", [measures]int64{heap: 2e6, encoded: 1e4}, "heap: "},
		{"A list", [measures]int64{heap: 1e6, encoded: 2000}, "grow by only"},
		{"A list", [measures]int64{encoded: 1e4, disk: 1e6}, "disk: "},
		{"A list", [measures]int64{encoded: 1e4, allocated: 1e5}, "allocated for each operation: "},
		{"A copied list", [measures]int64{allocated: 1e5}, ""},
		{"A copied list", [measures]int64{allocated: 1e6}, "allocated for each operation: "},
	} {
		allowed, err := allowanceOf(testManual, []Growth{{Row: c.row, Times: 1}})
		require.NoError(t, err)
		err = comparison{young: young, old: []sample{{100, c.old}}, allowed: allowed}.check()
		if c.failure == "" {
			require.NoError(t, err)
		} else {
			require.ErrorContains(t, err, c.failure)
		}
	}
	_, err := allowanceOf(testManual, []Growth{{Row: "A file", Times: 1}})
	require.ErrorContains(t, err, "has 0 rows")
}

func TestTheStatusHasAProblemExactlyAtALimit(t *testing.T) {
	errFull := errors.New("full")
	end := func(limit, result error, status string) error {
		page := http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, status) })
		a := aged{System: System{Limit: limit, Event: func(int) error { return result }}}
		a.Status = func() []http.Handler { return []http.Handler{page} }
		if err := a.advanceTo(1); err != nil {
			return err
		}
		return a.checkEnd()
	}
	const clean, problem = `{}`, `{"problems": [{"kind": "near_limit"}]}`
	require.NoError(t, end(nil, nil, clean))
	require.NoError(t, end(errFull, errFull, problem))
	require.ErrorContains(t, end(nil, nil, problem), "the healthy system has problems")
	require.ErrorContains(t, end(errFull, errFull, clean), "the status has no problem")
	require.ErrorContains(t, end(errFull, nil, clean), "has not met the limit")
	require.ErrorContains(t, end(nil, errFull, problem), "event 1: full")
}
