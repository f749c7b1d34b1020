package kv

import (
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/anishathalye/porcupine"
	"github.com/stretchr/testify/require"
)

// A command is one Redis command on one key.
type command struct {
	name         string // GET, EXISTS, DEL, GETDEL, INCR, APPEND, SET, or SET and one option: NX, XX, GET, IFEQ
	value        string // for SET and APPEND; no two commands have the same value
	ifEqual      string // for SET IFEQ: the value that the key must have
	expireMillis int    // for SET: the option PX; 0 for none

	sent, answered time.Duration // since the start of the history; set by history.do
}

func (c command) args(key string) []string {
	args := []string{c.name, key}
	switch c.name {
	case "SET", "APPEND":
		args = append(args, c.value)
	case "SET NX", "SET XX", "SET GET":
		args = []string{"SET", key, c.value, c.name[len("SET "):]}
	case "SET IFEQ":
		args = []string{"SET", key, c.value, "IFEQ", c.ifEqual}
	}
	if c.expireMillis > 0 {
		args = append(args, "PX", strconv.Itoa(c.expireMillis))
	}
	return args
}

func (c command) isRead() bool { return c.name == "GET" || c.name == "EXISTS" }

// Replies other than the text that a server sends.
const (
	nullReply      = "(null)"
	unknownOutcome = "(unknown)" // the command was executed, will be executed later, or never
)

// execute returns the reply to a command, and the new value. The value is "" if the key
// does not exist.
func execute(value string, c command) (reply, newValue string) {
	valueOrNull := value
	if value == "" {
		valueOrNull = nullReply
	}
	switch {
	case c.name == "GET":
		return valueOrNull, value
	case c.name == "EXISTS" && value == "", c.name == "DEL" && value == "":
		return "0", value
	case c.name == "EXISTS":
		return "1", value
	case c.name == "DEL":
		return "1", ""
	case c.name == "GETDEL":
		return valueOrNull, ""
	case c.name == "INCR":
		n, _ := strconv.Atoi(value)
		return strconv.Itoa(n + 1), strconv.Itoa(n + 1)
	case c.name == "APPEND":
		return strconv.Itoa(len(value + c.value)), value + c.value
	case c.name == "SET NX" && value != "", c.name == "SET XX" && value == "", c.name == "SET IFEQ" && (value == "" || value != c.ifEqual):
		return nullReply, value
	case c.name == "SET GET":
		return valueOrNull, c.value
	default:
		return "OK", c.value
	}
}

// keyModel tells porcupine how one key behaves. The state is its value.
func keyModel() porcupine.Model {
	return porcupine.Model{
		Init: func() any { return "" },
		Step: func(state, input, output any) (bool, any) {
			reply, newValue := execute(state.(string), input.(command))
			return output == unknownOutcome || output == reply, newValue
		},
		DescribeOperation: func(input, output any) string { return fmt.Sprintf("%v -> %v", input, output) },
	}
}

// An expiringValue is the state of expiringKeyModel. Its zero value is a key that does not exist.
type expiringValue struct {
	value            string
	earliest, latest time.Duration // of its expiry
}

// expiringKeyModel is keyModel for keys that are only set with PX. A value lives for its TTL, and
// for at most maxDelay longer. Once it has expired, it has expired for all clients.
func expiringKeyModel(maxDelay time.Duration) func() porcupine.Model {
	model := porcupine.NondeterministicModel{
		Init: func() []any { return []any{expiringValue{}} },
		Step: func(state, input, output any) (newStates []any) {
			c := input.(command)
			for _, v := range state.(expiringValue).statesDuring(c) {
				reply, newValue := execute(v.value, c)
				if newValue != v.value {
					ttl := time.Duration(c.expireMillis) * time.Millisecond
					const rounding = time.Millisecond
					v = expiringValue{newValue, c.sent + ttl - rounding, c.answered + ttl + maxDelay}
				}
				if output == unknownOutcome || output == reply {
					newStates = append(newStates, v)
				}
			}
			return newStates
		},
		DescribeOperation: func(input, output any) string { return fmt.Sprintf("%v -> %v", input, output) },
	}
	return model.ToModel
}

// statesDuring returns what a command may find: the value, no value, or either.
func (v expiringValue) statesDuring(c command) (states []expiringValue) {
	if c.sent <= v.latest {
		states = append(states, v)
	}
	if c.answered >= v.earliest {
		states = append(states, expiringValue{})
	}
	return states
}

// A history records the commands of concurrent clients and the replies. It is linearizable
// if the same commands, executed one after the other, give the same replies. They may be
// in any order in which no command comes before one that had returned before it was sent.
// porcupine searches for such an order, for one key at a time.
type history struct {
	started time.Time
	mu      sync.Mutex
	byKey   map[string][]porcupine.Operation // guarded by mu
}

func newHistory() *history {
	return &history{started: time.Now(), byKey: map[string][]porcupine.Operation{}}
}

// do sends a command to a server and records the reply. It returns the reply,
// unknownOutcome, or "" if the command had no effect and no reply.
func (h *history) do(clientID int, c *client, s *server, key string, cmd command) (reply string) {
	call := time.Since(h.started).Nanoseconds()
	reply, err := c.do(s, cmd.args(key)...)
	op := porcupine.Operation{ClientId: clientID, Input: cmd, Call: call, Output: reply, Return: time.Since(h.started).Nanoseconds()}
	switch {
	case err == nil:
	case errors.Is(err, errNull):
		op.Output = nullReply
	case cmd.isRead() || errors.Is(err, errNotSent):
		return ""
	default:
		op.Output, op.Return = unknownOutcome, math.MaxInt64
	}
	cmd.sent, cmd.answered = time.Duration(op.Call), time.Duration(min(op.Return, math.MaxInt64/2)) // with room for a TTL
	op.Input = cmd
	h.add(key, op)
	return op.Output.(string)
}

func (h *history) add(key string, op porcupine.Operation) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.byKey[key] = append(h.byKey[key], op)
}

// count returns the number of commands, and how many of them have an unknown outcome.
func (h *history) count() (total, unknown int) {
	for _, operations := range h.byKey {
		total += len(operations)
		for _, op := range operations {
			if op.Output == unknownOutcome {
				unknown++
			}
		}
	}
	return total, unknown
}

// A workload is the commands that clients send, and the model of the keys.
type workload struct {
	commands        []string // names; one that is listed twice is sent twice as often
	maxExpireMillis int      // for SET; 0 if values do not expire
	model           func() porcupine.Model
}

var (
	stringCommands = workload{
		commands: []string{"GET", "GET", "GET", "EXISTS", "SET", "SET", "SET NX", "SET XX", "SET GET", "SET IFEQ", "DEL", "GETDEL", "APPEND"},
		model:    keyModel,
	}
	counterCommands = workload{
		commands: []string{"GET", "INCR", "INCR", "INCR"},
		model:    keyModel,
	}
	expiringValues = workload{
		commands:        []string{"GET", "GET", "GET", "GET", "EXISTS", "SET", "SET NX", "SET XX", "SET GET"},
		maxExpireMillis: 40,
		model:           expiringKeyModel(waitTimeout), // outages delay expiry; the simulation of examples/kv has tight bounds
	}
)

// A keySet holds the keys that clients use at the moment. After a command with an unknown
// outcome, a new key replaces its key. Otherwise porcupine would have to try the command
// at every later time.
type keySet struct {
	mu      sync.Mutex
	keys    []string
	created int // number of keys so far: "key 0", "key 1" and so on
}

func newKeySet(n int) *keySet {
	k := &keySet{keys: make([]string, n)}
	for i := range k.keys {
		k.replace(i, "")
	}
	return k
}

// replace puts a new key at index i, unless another client has already replaced the old one.
func (k *keySet) replace(i int, old string) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.keys[i] == old {
		k.keys[i] = fmt.Sprint("key ", k.created)
		k.created++
	}
}

func (k *keySet) key(i int) string {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.keys[i]
}

// A generator makes the random commands of one client.
type generator struct {
	workload
	random   *rand.Rand
	keys     *keySet
	clientID int
	count    int
	lastRead map[string]string // by key
}

func newGenerator(w workload, clientID int, random *rand.Rand, keys *keySet) *generator {
	return &generator{workload: w, clientID: clientID, random: random, keys: keys, lastRead: map[string]string{}}
}

// doNext makes one command and calls do with it, which returns what history.do returns.
// doNext reports whether there was a reply.
func (g *generator) doNext(do func(key string, cmd command) (reply string)) bool {
	i := g.random.IntN(len(g.keys.keys))
	key := g.keys.key(i)
	g.count++
	cmd := command{
		name:    g.commands[g.random.IntN(len(g.commands))],
		value:   fmt.Sprintf("%d.%d ", g.clientID, g.count),
		ifEqual: g.lastRead[key],
	}
	if g.maxExpireMillis > 0 && strings.HasPrefix(cmd.name, "SET") {
		cmd.expireMillis = 1 + g.random.IntN(g.maxExpireMillis)
	}
	reply := do(key, cmd)
	switch {
	case reply == unknownOutcome:
		g.keys.replace(i, key)
		return false
	case cmd.name == "GET" && reply != "" && reply != nullReply:
		g.lastRead[key] = reply
	}
	return reply != ""
}

// requireLinearizable checks the history of one key. After a failure it writes a diagram of
// the history to a file.
func requireLinearizable(t *testing.T, model porcupine.Model, key string, operations []porcupine.Operation) {
	t.Helper()
	if result := porcupine.CheckOperationsTimeout(model, operations, waitTimeout); result == porcupine.Ok {
		return
	}
	result, info := porcupine.CheckOperationsVerbose(model, operations, waitTimeout)
	f, err := os.CreateTemp("", "parley-history-*.html")
	require.NoError(t, err)
	require.NoError(t, porcupine.Visualize(model, info, f))
	require.NoError(t, f.Close())
	require.FailNow(t, fmt.Sprintf("%s: the %d commands are not linearizable (%v), see %s", key, len(operations), result, f.Name()))
}

func TestModelBoundsTheTimeOfExpiry(t *testing.T) {
	const ms = time.Millisecond
	set := command{name: "SET", value: "v", expireMillis: 100, answered: 10 * ms}
	for at, allowed := range map[time.Duration][]string{90 * ms: {"v"}, 120 * ms: {"v", nullReply}, 140 * ms: {nullReply}} {
		for _, reply := range []string{"v", nullReply} {
			accepted := porcupine.CheckOperations(expiringKeyModel(20*ms)(), []porcupine.Operation{
				{Input: set, Output: "OK", Call: 1, Return: 2},
				{Input: command{name: "GET", sent: at, answered: at}, Output: reply, Call: 3, Return: 4},
			})
			require.Equal(t, slices.Contains(allowed, reply), accepted, "%s at %v", reply, at)
		}
	}
}

func TestModelRejectsWrongHistories(t *testing.T) {
	for name, operations := range map[string][]porcupine.Operation{
		"an acknowledged value is lost": {
			{Input: command{name: "SET", value: "1"}, Output: "OK", Call: 1, Return: 2},
			{Input: command{name: "GET"}, Output: nullReply, Call: 3, Return: 4},
		},
		"a later read returns an older value": {
			{Input: command{name: "SET", value: "1"}, Output: "OK", Call: 1, Return: 2},
			{Input: command{name: "SET", value: "2"}, Output: unknownOutcome, Call: 3, Return: math.MaxInt64},
			{Input: command{name: "GET"}, Output: "2", Call: 4, Return: 5},
			{Input: command{name: "GET"}, Output: "1", Call: 6, Return: 7},
		},
		"two SET NX succeed": {
			{Input: command{name: "SET NX", value: "1"}, Output: "OK", Call: 1, Return: 3},
			{Input: command{name: "SET NX", value: "2"}, Output: "OK", Call: 2, Return: 4},
		},
		"SET IFEQ succeeds with a wrong value": {
			{Input: command{name: "SET", value: "1"}, Output: "OK", Call: 1, Return: 2},
			{Input: command{name: "SET IFEQ", value: "2", ifEqual: "0"}, Output: "OK", Call: 3, Return: 4},
		},
		"one APPEND is executed twice": {
			{Input: command{name: "APPEND", value: "1"}, Output: "1", Call: 1, Return: 2},
			{Input: command{name: "GET"}, Output: "11", Call: 3, Return: 4},
		},
		"two INCR return the same number": {
			{Input: command{name: "INCR"}, Output: "1", Call: 1, Return: 3},
			{Input: command{name: "INCR"}, Output: "1", Call: 2, Return: 4},
		},
	} {
		require.False(t, porcupine.CheckOperations(keyModel(), operations), name)
	}
}
