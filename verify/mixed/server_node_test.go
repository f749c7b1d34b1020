package mixed

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/raft/lease"
	"github.com/parley-go/parley/server"
)

var serverState = flag.String("server-state", "", "let TestServerProcess run a server with this `state` until its input ends: journal or table")

// TestServerProcess is one server of TestRollingUpgradeOfServers. The arguments after "--" are the flags
// of package server. It prints its address for other nodes, reads the seeds, and prints its address for HTTP.
func TestServerProcess(t *testing.T) {
	if *serverState == "" {
		t.Skip("runs only as a process of another test")
	}
	config := server.Config{
		Cluster: "mixed", Plaintext: true,
		Logger: slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelWarn})),
		Raft:   raft.Config{SnapshotEntries: 50, KeepEntries: 10}, // so a restarted server needs a snapshot
	}
	flags := flag.NewFlagSet("server", flag.ContinueOnError)
	config.RegisterFlags(flags)
	require.NoError(t, flags.Parse(flag.Args()))
	var state wordList = &journal{}
	if *serverState == "table" {
		state = newWordTable()
	}
	config.Raft.StateMachine = state.stateMachine()

	listener, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	fmt.Println(listener.Addr())
	var seeds string
	_, err = fmt.Scanln(&seeds)
	require.NoError(t, err)

	config.Listener = listener
	config.Advertise = listener.Addr().String()
	config.Seeds = strings.Split(seeds, ",")
	s, err := server.Start(config)
	require.NoError(t, err)
	defer func() { require.NoError(t, s.Close()) }()
	fmt.Println(s.Serve("127.0.0.1:0", routes(s, state)))
	_, err = io.Copy(io.Discard, os.Stdin)
	require.NoError(t, err)
}

// A wordList is the replicated state of a server.
type wordList interface {
	stateMachine() raft.StateMachine
	add(ctx context.Context, s *server.Server, word string) (position string, err error)
	read(ctx context.Context, s *server.Server) ([]string, error)
}

func routes(s *server.Server, state wordList) http.Handler {
	mux := http.NewServeMux()
	handle := func(path string, f func(ctx context.Context, argument string) (string, error)) {
		mux.HandleFunc(path, func(w http.ResponseWriter, r *http.Request) {
			answer, err := f(r.Context(), r.URL.RawQuery)
			if err != nil {
				http.Error(w, err.Error(), http.StatusInternalServerError)
				return
			}
			fmt.Fprint(w, answer)
		})
	}
	handle("/append", func(ctx context.Context, word string) (string, error) { return state.add(ctx, s, word) })
	handle("/words", func(ctx context.Context, _ string) (string, error) {
		words, err := state.read(ctx, s)
		return strings.Join(words, " "), err
	})
	handle("/token", func(ctx context.Context, name string) (string, error) { return takeToken(ctx, s.Leases, name) })
	handle("/job", func(ctx context.Context, name string) (string, error) {
		ran, err := s.Leases.Once(ctx, name, time.Unix(1, 0), func(context.Context, time.Time, lease.Token) error { return nil })
		return fmt.Sprint(ran), err
	})
	handle("/check", func(ctx context.Context, _ string) (string, error) {
		return "", errors.Join(checkGroup(ctx, s.Node), checkGroup(ctx, s.Leases.Node()))
	})
	return mux
}

// takeToken holds a lease until the group has listed it, and returns its token.
func takeToken(ctx context.Context, leases *lease.Leases, name string) (string, error) {
	held, err := leases.Acquire(ctx, name)
	if err != nil {
		return "", err
	}
	defer held.Release()
	list, err := leases.List(ctx, name)
	if err == nil && (len(list) != 1 || list[0].Token != held.Token()) {
		err = fmt.Errorf("the group lists %+v for the token %d", list, held.Token())
	}
	return fmt.Sprintf("%d", held.Token()), err
}

// checkGroup returns nil if any one member may stop, and all have the same state.
func checkGroup(ctx context.Context, node *raft.Node) error {
	health, err := node.Health(ctx)
	if err != nil {
		return err
	}
	if health.FailureTolerance != 1 {
		return fmt.Errorf("the group is not healthy: %+v", health)
	}
	comparison, err := node.Compare(ctx)
	if err == nil && !comparison.Agree {
		err = fmt.Errorf("the replicas do not agree: %+v", comparison)
	}
	return err
}

// A journal is a list of words. The result of a command is the position of its word.
type journal struct {
	mu    sync.Mutex
	words []string
}

func (j *journal) stateMachine() raft.StateMachine { return j }

func (j *journal) add(ctx context.Context, s *server.Server, word string) (string, error) {
	position, err := s.Propose(ctx, []byte(word))
	return string(position), err
}

func (j *journal) read(ctx context.Context, s *server.Server) ([]string, error) {
	err := s.Node.Barrier(ctx)
	return j.all(), err
}

func (j *journal) all() []string {
	j.mu.Lock()
	defer j.mu.Unlock()
	return slices.Clone(j.words)
}

func (j *journal) Apply(commands []raft.Command) error {
	j.mu.Lock()
	defer j.mu.Unlock()
	for i := range commands {
		commands[i].Result = fmt.Append(nil, len(j.words))
		j.words = append(j.words, string(commands[i].Data))
	}
	return nil
}

func (j *journal) Snapshot() (func(io.Writer) error, error) {
	words := j.all()
	return func(w io.Writer) error { return json.NewEncoder(w).Encode(words) }, nil
}

func (j *journal) Restore(r io.Reader) error {
	j.mu.Lock()
	defer j.mu.Unlock()
	return json.NewDecoder(r).Decode(&j.words)
}
