package main

import (
	"bufio"
	"context"
	"errors"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// A memoryStore is a store without a cluster.
type memoryStore struct {
	mu    sync.Mutex
	items map[string]*item
	err   error // if set, all calls return it
}

func (m *memoryStore) Now() time.Time { return time.Now() }

func (m *memoryStore) Get(_ context.Context, keys ...[]byte) ([]*item, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	items := make([]*item, len(keys))
	for i, key := range keys {
		items[i] = m.get(key)
	}
	return items, m.err
}

func (m *memoryStore) get(key []byte) *item {
	if it := m.items[string(key)]; it != nil && !it.expired(time.Now()) {
		return it
	}
	return nil
}

func (m *memoryStore) Update(_ context.Context, updates ...update) ([]result, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.err != nil {
		return nil, m.err
	}
	results := make([]result, len(updates))
	for i, u := range updates {
		if err := u.checkSize(); err != nil {
			return nil, err
		}
		m.items[string(u.Key)], results[i] = u.apply(m.get(u.Key))
	}
	return results, nil
}

func (m *memoryStore) Keys(context.Context, string, uint64, int) ([]string, uint64, error) {
	return nil, 0, errNeedsRaft
}

func (m *memoryStore) IsAtomic() bool { return true }

func newMemoryCommands() *commands {
	return newCommands(&memoryStore{items: map[string]*item{}}, func(section string) string { return "section " + section })
}

// execute executes one command of a new client, and returns the reply.
func execute(t *testing.T, c *commands, words ...string) string {
	t.Helper()
	return executeAs(t.Context(), c, &client{id: 7}, words...)
}

func executeAs(ctx context.Context, c *commands, client *client, words ...string) string {
	args := make([][]byte, len(words))
	for i, w := range words {
		args[i] = []byte(w)
	}
	return string(c.execute(ctx, client, args))
}

// An exchange is a command and its reply, from a file in testdata.
type exchange struct {
	line  int
	words []string
	reply string
}

// readExchanges reads a file. testdata/redis.txt explains the format.
func readExchanges(t *testing.T, path string) (all []exchange) {
	t.Helper()
	f, err := os.Open(path)
	require.NoError(t, err)
	defer f.Close()
	lines := bufio.NewScanner(f)
	for n := 1; lines.Scan(); n++ {
		switch text := lines.Text(); {
		case strings.HasPrefix(text, "> "):
			all = append(all, exchange{line: n, words: splitWords(t, text[2:])})
		case strings.HasPrefix(text, "< "):
			reply, err := strconv.Unquote(`"` + text[2:] + `"`)
			require.NoError(t, err, "line %d", n)
			all[len(all)-1].reply = reply + "\r\n"
		}
	}
	require.NoError(t, lines.Err())
	return all
}

func splitWords(t *testing.T, s string) (words []string) {
	t.Helper()
	for s = strings.TrimSpace(s); s != ""; s = strings.TrimSpace(s) {
		if s[0] != '"' {
			word, rest, _ := strings.Cut(s, " ")
			words, s = append(words, word), rest
			continue
		}
		quoted, err := strconv.QuotedPrefix(s)
		require.NoError(t, err)
		word, err := strconv.Unquote(quoted)
		require.NoError(t, err)
		words, s = append(words, word), s[len(quoted):]
	}
	return words
}

func TestRepliesAreThoseOfRedis(t *testing.T) {
	c, client := newMemoryCommands(), &client{id: 7}
	for _, file := range []string{"testdata/redis.txt", "testdata/redis_raft.txt"} {
		for _, e := range readExchanges(t, file) {
			require.Equal(t, e.reply, executeAs(t.Context(), c, client, e.words...), "%s:%d: %q", file, e.line, e.words)
		}
	}
}

// Redis 7.0 does not have IFEQ.
func TestSetIfEqual(t *testing.T) {
	c := newMemoryCommands()
	require.Equal(t, "$-1\r\n", execute(t, c, "SET", "k", "2", "IFEQ", ""))
	require.Equal(t, "+OK\r\n", execute(t, c, "SET", "k", "1"))
	require.Equal(t, "$-1\r\n", execute(t, c, "SET", "k", "2", "IFEQ", "0"))
	require.Equal(t, "+OK\r\n", execute(t, c, "SET", "k", "2", "IFEQ", "1"))
	require.Equal(t, "$1\r\n2\r\n", execute(t, c, "SET", "k", "3", "IFEQ", "1", "GET"))
	require.Equal(t, "$1\r\n2\r\n", execute(t, c, "GET", "k"))
	for _, options := range [][]string{{"IFEQ"}, {"IFEQ", "1", "NX"}, {"XX", "IFEQ", "1"}} {
		require.Equal(t, "-ERR syntax error\r\n", execute(t, c, append([]string{"SET", "k", "4"}, options...)...))
	}
}

func TestMGetLimitsTheReply(t *testing.T) {
	c := newMemoryCommands()
	require.Equal(t, "+OK\r\n", execute(t, c, "SET", "k", strings.Repeat("v", 50_000)))
	keys := slices.Repeat([]string{"k"}, 20)
	require.Len(t, execute(t, c, append([]string{"MGET"}, keys...)...), len("*20\r\n")+20*(len("$50000\r\n")+50_000+2))
	require.Equal(t, "-ERR the values have 2000000 bytes, one reply has at most 1048576\r\n",
		execute(t, c, append([]string{"MGET"}, append(keys, keys...)...)...))
}

func TestConnectionCommands(t *testing.T) {
	c := newMemoryCommands()
	require.Equal(t, ":7\r\n", execute(t, c, "CLIENT", "ID"))
	require.Equal(t, "$-1\r\n", execute(t, c, "CLIENT", "GETNAME"))
	require.Equal(t, "$12\r\nsection cpus\r\n", execute(t, c, "INFO", "CPUs"))
	require.Equal(t, "*6\r\n$10\r\nappendonly\r\n$2\r\nno\r\n$9\r\ndatabases\r\n$1\r\n1\r\n$4\r\nsave\r\n$0\r\n\r\n", execute(t, c, "CONFIG", "GET", "*"))
	require.Equal(t, "*2\r\n$4\r\nsave\r\n$0\r\n\r\n", execute(t, c, "CONFIG", "GET", "sav?", "save", "[", "nosuch"))
	require.Regexp(t, `^:[0-9]+\r\n$`, execute(t, c, "COMMAND", "COUNT"))

	client := &client{id: 9}
	reply := executeAs(t.Context(), c, client, "HELLO", "2", "SETNAME", "worker")
	require.Contains(t, reply, "$5\r\nproto\r\n:2\r\n")
	require.Contains(t, reply, "$2\r\nid\r\n:9\r\n")
	require.Equal(t, "worker", client.name)

	require.Equal(t, "+OK\r\n", executeAs(t.Context(), c, client, "QUIT"))
	require.True(t, client.quit)
}

// If the store returns an error, the reply is one line with the error, and nothing else.
func TestStoreErrors(t *testing.T) {
	for _, c := range []struct {
		err  error
		want string
	}{
		{replyError("NOQUORUM 1 of 3 nodes answered"), "-NOQUORUM 1 of 3 nodes answered\r\n"},
		{errors.New("two\r\nlines"), "-ERR two  lines\r\n"},
	} {
		for _, words := range [][]string{
			{"GET", "a"},
			{"SET", "a", "1"},
			{"SET", "a", "1", "NX"},
			{"SET", "a", "1", "GET"},
			{"DEL", "a"},
			{"EXISTS", "a"},
			{"TTL", "a"},
			{"PTTL", "a"},
			{"MGET", "a"},
			{"MSET", "a", "1"},
			{"GETSET", "a", "1"},
			{"GETDEL", "a"},
			{"INCR", "a"},
			{"DECRBY", "a", "1"},
			{"APPEND", "a", "1"},
			{"EXPIRE", "a", "1"},
			{"PERSIST", "a"},
		} {
			require.Equal(t, c.want, execute(t, newCommands(&memoryStore{err: c.err}, nil), words...), "%q", words)
		}
	}
}

func TestErrorsContainOnlyTheBeginningOfLongArguments(t *testing.T) {
	long := strings.Repeat("x", 100_000)
	for _, words := range [][]string{
		{long}, {"nosuch", long, long, long}, {"CLIENT", long}, {"HELLO", "2", long}, {"CLIENT", "SETINFO", long, "1"}, {"SET", "a", "1", long},
	} {
		reply := execute(t, newMemoryCommands(), words...)
		require.Regexp(t, `^-ERR [^\r\n]*\r\n$`, reply)
		require.Less(t, len(reply), 500)
	}
}

func TestKeysExpire(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newMemoryCommands()
		execute(t, c, "SET", "k", "1", "PX", "1500")
		require.Equal(t, ":1500\r\n", execute(t, c, "PTTL", "k"))
		time.Sleep(1499 * time.Millisecond)
		require.Equal(t, "$1\r\n1\r\n", execute(t, c, "GET", "k"))
		require.Equal(t, ":1\r\n", execute(t, c, "PTTL", "k"))
		require.Equal(t, "$-1\r\n", execute(t, c, "SET", "k", "2", "NX"))
		time.Sleep(time.Millisecond)
		require.Equal(t, "$-1\r\n", execute(t, c, "GET", "k"))
		require.Equal(t, ":0\r\n", execute(t, c, "EXISTS", "k"))
		require.Equal(t, ":0\r\n", execute(t, c, "DEL", "k"))
		require.Equal(t, "$-1\r\n", execute(t, c, "SET", "k", "2", "XX"))
		require.Equal(t, "$-1\r\n", execute(t, c, "SET", "k", "2", "NX", "GET", "KEEPTTL"))
		require.Equal(t, "$1\r\n2\r\n", execute(t, c, "GET", "k"))
		require.Equal(t, ":-1\r\n", execute(t, c, "TTL", "k"), "KEEPTTL ignores the expired item")
	})
}

func TestTTLIsRoundedAndMayBeCenturies(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newMemoryCommands()
		for milliseconds, seconds := range map[string]string{"499": "0", "1499": "1", "1500": "2", "30000000000000": "30000000000"} {
			require.Equal(t, "+OK\r\n", execute(t, c, "SET", "k", "1", "PX", milliseconds))
			require.Equal(t, ":"+milliseconds+"\r\n", execute(t, c, "PTTL", "k"))
			require.Equal(t, ":"+seconds+"\r\n", execute(t, c, "TTL", "k"))
		}
	})
}

// Every command gets exactly one reply, whatever its arguments are.
func FuzzCommands(f *testing.F) {
	f.Add("SET a 1 EX 10 NX GET", byte(' '))
	f.Add("CLIENT|SETNAME|x", byte('|'))
	f.Add("CONFIG GET [", byte(' '))
	f.Add("HELLO 2 SETNAME a", byte(' '))
	f.Add("HELLO 3", byte(' '))
	f.Add("SETRANGE a 9223372036854775807 b", byte(' '))
	f.Add("INCRBYFLOAT a 1e308", byte(' '))
	f.Add("", byte(' '))
	f.Add("MSET a 1 b", byte(' '))
	f.Add("DECRBY a -9223372036854775808", byte(' '))
	f.Fuzz(func(t *testing.T, text string, separator byte) {
		reply := execute(t, newMemoryCommands(), strings.Split(text, string(rune(separator)))...)
		rest, err := skipReply(reply)
		require.NoError(t, err, "%q", reply)
		require.Empty(t, rest, "%q", reply)
	})
}

// skipReply parses one reply, and returns what follows it.
func skipReply(s string) (rest string, err error) {
	head, rest, ok := strings.Cut(s, "\r\n")
	if !ok || head == "" {
		return "", errors.New("no line")
	}
	n, err := strconv.Atoi(head[1:])
	switch head[0] {
	case '+', '-':
		return rest, nil
	case ':':
		return rest, err
	case '$':
		if err != nil || n < -1 || n >= 0 && (len(rest) < n+2 || rest[n:n+2] != "\r\n") {
			return "", errors.New("bad bulk string")
		}
		if n < 0 {
			return rest, nil
		}
		return rest[n+2:], nil
	case '*', '%':
		if head[0] == '%' {
			n *= 2
		}
		if err != nil || n < 0 {
			return "", errors.New("bad array")
		}
		for range n {
			if rest, err = skipReply(rest); err != nil {
				return "", err
			}
		}
		return rest, nil
	}
	return "", errors.New("bad type")
}
