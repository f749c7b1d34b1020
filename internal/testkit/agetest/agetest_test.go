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

func errorOf(system System) error {
	_, err := run(4, system)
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

func TestGrowthPassesOnlyAsStated(t *testing.T) {
	young := sample{10, [measures]int64{heap: 1e5, encoded: 1000, allocated: 1e4}}
	list := Growth{Heap: 10_000, Encoded: 100}
	copiedList := Growth{Heap: 10_000, RisingCost: true}
	for _, c := range []struct {
		name    string
		allowed Growth
		old     [measures]int64
		failure string
	}{
		{"as stated", list, [measures]int64{heap: 1e6, encoded: 1e4}, ""},
		{"more heap", list, [measures]int64{heap: 2e6, encoded: 1e4}, "heap: "},
		{"figure too high", list, [measures]int64{heap: 1e6, encoded: 2000}, "grow by only"},
		{"another measure", list, [measures]int64{encoded: 1e4, disk: 1e6}, "disk: "},
		{"cost rises", list, [measures]int64{encoded: 1e4, allocated: 1e5}, "allocated for each operation: "},
		{"cost may rise", copiedList, [measures]int64{allocated: 1e5}, ""},
		{"cost rises faster", copiedList, [measures]int64{allocated: 1e6}, "allocated for each operation: "},
		{"multiple", list.Times(2), [measures]int64{heap: 2e6, encoded: 2e4}, ""},
		{"sum", list.Plus(copiedList), [measures]int64{heap: 2e6, encoded: 1e4, allocated: 1e5}, ""},
	} {
		t.Run(c.name, func(t *testing.T) {
			err := comparison{young: young, old: []sample{{100, c.old}}, allowed: c.allowed}.check()
			if c.failure == "" {
				require.NoError(t, err)
			} else {
				require.ErrorContains(t, err, c.failure)
			}
		})
	}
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
