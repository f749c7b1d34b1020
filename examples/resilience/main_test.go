package main

import (
	"encoding/xml"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func TestSeedDecidesTheChart(t *testing.T) {
	chart := func(seed string) []byte {
		path := filepath.Join(t.TempDir(), "run.svg")
		o, err := parseFlags([]string{"-seed", seed, "-svg", path}, io.Discard)
		require.NoError(t, err)
		require.NoError(t, run(t, o, t.Output()))
		svg, err := os.ReadFile(path)
		require.NoError(t, err)
		return svg
	}
	first := chart("1")
	require.Equal(t, first, chart("1"))
	require.NotEqual(t, first, chart("2"))
	var parsed struct {
		Lines []struct{} `xml:"polyline"`
	}
	require.NoError(t, xml.Unmarshal(first, &parsed))
	require.Len(t, parsed.Lines, 8)
}

func TestEachProtectionIsNeeded(t *testing.T) {
	for off, want := range map[string]string{"budget": "retries multiplied", "breaker": "while it was down", "limit": "too few requests"} {
		o, err := parseFlags([]string{"-off", off}, io.Discard)
		require.NoError(t, err)
		require.ErrorContains(t, judge(simulate(t, off, o.protections, o.seed)), want)
	}
}

// The program and the index of the examples explain the first two columns in this way.
func TestTheOverloadLastsButTheOutageDoesNot(t *testing.T) {
	afterOutage := phases[slices.Index(phases, outage)+1]
	retries := simulate(t, "only retries", nil, 1)
	require.Greater(t, retries.perRequest(answered, afterOutage), 0.99)
	require.Less(t, retries.perRequest(answered, afterOverload), 0.01)
	require.Greater(t, retries.perRequest(called, afterOverload), 3.0)

	budget := simulate(t, withBudget, []string{withBudget}, 1)
	require.Less(t, budget.perRequest(answered, afterOverload), 0.01)
	require.Less(t, budget.perRequest(called, afterOverload), 1.2)
}

func TestWrongArgumentsAreNamed(t *testing.T) {
	for _, args := range [][]string{{"-off", "budget,fuse"}, {"fuse"}} {
		_, err := parseFlags(args, io.Discard)
		require.ErrorContains(t, err, `"fuse"`)
	}
}

func TestListOfProtectionsAsTyped(t *testing.T) {
	o, err := parseFlags(strings.Fields("-off Budget, LIMIT,"), io.Discard)
	require.NoError(t, err)
	require.Equal(t, []string{withBreaker}, o.protections)
}
