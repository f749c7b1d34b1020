package main

import (
	"bufio"
	"flag"
	"fmt"
	"math/rand/v2"
	"net"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/tidwall/redcon"

	"github.com/parley-go/parley/internal/testkit/redistest"
)

var redisPatterns = flag.Int("patterns", 0, "compare this `number` of random patterns with redis-server")

func TestPatterns(t *testing.T) {
	for _, c := range []struct{ pattern, matches, differs string }{
		{"user:?[-_]*", "user:a-1", "user:a.1"},
		{"*a*b", "a/ab/b", "a/ba"},
		{"[c-a]", "b", "d"},
		{"[^a-c]", "^", "b"},
		{"[ab", "b", "[ab"},
		{"[a-]", "_", "-"},
		{"[^]", "]", ""},
		{`[\]]`, "]", `\`},
		{`\*`, "*", "a"},
		{`a\`, `a\`, "a"},
		{"??", "é", "e"},
		{"[a-\xff]", "\x80", "A"},
		{"", "", "a"},
		{"**", "a", ""},
		{strings.Repeat("*a", 500) + "b", strings.Repeat("a", 1000) + "b", strings.Repeat("a", 1000)},
	} {
		require.True(t, matchPattern(c.pattern, c.matches), "%q", c)
		require.False(t, matchPattern(c.pattern, c.differs), "%q", c)
	}
}

// The bytes are ASCII, because the order of the others in a range depends on the processor of Redis.
func TestPatternsMatchAsInRedis(t *testing.T) {
	if *redisPatterns == 0 {
		t.Skip("needs the flag -patterns")
	}
	call := startRedis(t)
	random := rand.New(rand.NewPCG(1, 0))
	draw := func(longest int) string {
		const alphabet = "aabc**?[[]]^--\\_/\x00"
		text := make([]byte, random.IntN(longest+1))
		for i := range text {
			text[i] = alphabet[random.IntN(len(alphabet))]
		}
		return string(text)
	}
	for range 500 {
		call("SET", draw(6), "")
	}
	keys, withMatches := call("KEYS", "*"), 0
	for range *redisPatterns {
		pattern := draw(10)
		prefix := literalPrefix([]byte(pattern))
		read := slices.DeleteFunc(slices.Clone(keys), func(key string) bool { return !strings.HasPrefix(key, prefix) })
		matching, err := matchingKeys(read, []byte(pattern))
		require.NoError(t, err)
		require.Equal(t, call("KEYS", pattern), matching, "%q", pattern)
		withMatches += min(len(matching), 1)
	}
	t.Logf("%d patterns match some of the %d keys", withMatches, len(keys))
	require.Positive(t, withMatches)
}

// startRedis returns a function that sends a command, and sorts the strings in the array of its reply.
func startRedis(t *testing.T) func(args ...string) []string {
	address, stop, err := redistest.Start()
	require.NoError(t, err)
	t.Cleanup(stop)
	conn, err := net.Dial("tcp", address)
	require.NoError(t, err)
	t.Cleanup(func() { conn.Close() })
	lines := bufio.NewScanner(conn)
	next := func() string {
		require.True(t, lines.Scan())
		return lines.Text()
	}
	return func(args ...string) (reply []string) {
		_, err := conn.Write(redcon.AppendAny(nil, args))
		require.NoError(t, err)
		var count int
		if first := next(); first != "+OK" {
			_, err := fmt.Sscanf(first, "*%d", &count)
			require.NoError(t, err, first)
		}
		for range count {
			next() // the length
			reply = append(reply, next())
		}
		slices.Sort(reply)
		return reply
	}
}
