package cli

import (
	"errors"
	"flag"
	"io"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestFlagsMayStandAnywhere(t *testing.T) {
	for seed := range uint64(200) {
		random := rand.New(rand.NewPCG(seed, 0))
		groups := [][]string{{"a"}, {"-"}, {"c"}}
		for _, f := range [][]string{{"-dir", "x"}, {"--strict"}, {"-top=3"}} {
			groups = slices.Insert(groups, random.IntN(len(groups)+1), f)
		}
		flags := NewFlags("test", "", io.Discard)
		dir, strict, top := flags.String("dir", "", ""), flags.Bool("strict", false, ""), flags.Int("top", 0, "")
		arguments, err := Parse(flags, append(slices.Concat(groups...), "--", "-top", "-h"))
		require.NoError(t, err, groups)
		require.Equal(t, []string{"a", "-", "c", "-top", "-h"}, arguments, groups)
		require.True(t, *dir == "x" && *strict && *top == 3, groups)
	}
}

func TestListNeedsNoQuotes(t *testing.T) {
	flags := NewFlags("test", "", io.Discard)
	nodes, name := flags.String("nodes", "", ""), flags.String("name", "", "")
	require.NoError(t, ParseFlags(flags, strings.Fields("-nodes a, b, c, -name a")))
	require.Equal(t, []string{"a", "b", "c"}, List(*nodes))
	require.Equal(t, "a", *name)
	require.Equal(t, []string{"a", "b", "c", "d"}, List(" a,\tb\r\n", "c\u00a0d,"))
}

func TestExitStatus(t *testing.T) {
	for args, want := range map[string]struct {
		status         int
		stdout, stderr string
	}{
		"":       {ExitOK, "", ""},
		"x -h":   {ExitOK, "the help\n", ""},
		"--help": {ExitOK, "the help\n", ""},
		"x":      {ExitUsage, "", "test: test takes no argument \"x\": see test -h\n"},
		"-x":     {ExitUsage, "", "test: flag provided but not defined: -x: see test -h\n"},
	} {
		var stdout, stderr strings.Builder
		err := ParseFlags(NewFlags("test", "the help", &stdout), strings.Fields(args))
		require.Equal(t, want.status, Report(&stderr, "test", err), args)
		require.Equal(t, want.stdout, stdout.String(), args)
		require.Equal(t, want.stderr, stderr.String(), args)
	}
	require.Equal(t, ExitFailed, Report(io.Discard, "test", errors.New("no disk")))
}

func TestDuration(t *testing.T) {
	for text, want := range map[string]time.Duration{"5s": 5 * time.Second, " 200 MS ": 200 * time.Millisecond, "0": 0, "1m30s": 90 * time.Second} {
		var d Duration
		require.NoError(t, d.Set(text), text)
		require.Equal(t, want, time.Duration(d), text)
	}
	for _, text := range []string{"5", "", "1 5s", "1,5s", "soon"} {
		var d flag.Value = new(Duration)
		require.ErrorContains(t, d.Set(text), "such as 5s", text)
	}
}
