package mixed

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/transport"
	"github.com/parley-go/parley/transport/tcp"
)

var (
	leads         = flag.Bool("raft-lead", false, "let TestRaftProcess lead a group until its input ends")
	leaderAddress = flag.String("raft-send", "", "let TestRaftProcess send commands to the leader at this `address`")
)

const (
	smallCommand = 16
	largeCommand = 40 << 10

	// patience only ends a test that hangs. A leader does not answer a request that it ignores, so the
	// sender gives up on those after silence.
	patience = time.Minute
	silence  = 300 * time.Millisecond
)

// A sender numbers its large commands separately. A leader of either release must apply
// each command once, also if a transport repeats or delays it.
func TestRaftCommandsAreAppliedOnceBetweenReleases(t *testing.T) {
	if *released == "" {
		t.Skip("needs the flag -released-replica")
	}
	t.Run("released leader", func(t *testing.T) {
		s := newSender(t, startReleasedLeader(t))
		s.checkRepetitions()
		applied, err := s.proposeOvertaken(patience)
		require.NoError(t, err)
		require.Equal(t, 1, applied)
	})
	t.Run("released sender", func(t *testing.T) {
		output, err := releasedRaftProcess("-raft-send", startLeader(t)).CombinedOutput()
		require.NoError(t, err, "%s", output)
		require.Contains(t, string(output), "--- PASS: TestRaftProcess")
	})
}

// TestRaftProcess is the released side of the test above.
func TestRaftProcess(t *testing.T) {
	switch {
	case *leads:
		fmt.Println("address", startLeader(t))
		_, err := io.Copy(io.Discard, os.Stdin)
		require.NoError(t, err)
	case *leaderAddress != "":
		s := newSender(t, *leaderAddress)
		s.checkRepetitions()
		applied, err := s.proposeOvertaken(patience)
		require.NoError(t, err)
		require.Equal(t, 1, applied)
	default:
		t.Skip("runs only as a process of another test")
	}
}

func releasedRaftProcess(flags ...string) *exec.Cmd {
	return exec.Command(*released, append(flags, "-test.v", "-test.run", "^TestRaftProcess$")...)
}

func startReleasedLeader(t *testing.T) (address string) {
	process := releasedRaftProcess("-raft-lead")
	process.Stderr = os.Stderr
	stdin, err := process.StdinPipe()
	require.NoError(t, err)
	stdout, err := process.StdoutPipe()
	require.NoError(t, err)
	require.NoError(t, process.Start())
	t.Cleanup(func() { require.NoError(t, errors.Join(stdin.Close(), process.Wait())) })
	for lines := bufio.NewScanner(stdout); lines.Scan(); {
		if address, found := strings.CutPrefix(lines.Text(), "address "); found {
			return address
		}
		t.Log(lines.Text())
	}
	t.Fatal("the released leader has not started")
	return ""
}

// A tally counts the commands that are not empty. The result of each command has one byte for each of them.
type tally struct{ count int }

func (m *tally) Apply(commands []raft.Command) error {
	for i := range commands {
		if len(commands[i].Data) > 0 {
			m.count++
		}
		commands[i].Result = make([]byte, m.count)
	}
	return nil
}

func (*tally) Snapshot() (func(io.Writer) error, error) { return nil, errors.ErrUnsupported }
func (*tally) Restore(io.Reader) error                  { return errors.ErrUnsupported }

// listen returns a transport that dials only one address.
func listen(t *testing.T, name, peer string) *tcp.Transport {
	resolve := func(string) (string, error) { return peer, nil }
	link, err := tcp.Listen(name, "127.0.0.1:0", tcp.Config{Plaintext: true, Resolve: resolve})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, link.Close()) })
	return link
}

func startLeader(t *testing.T) (address string) {
	link := listen(t, "leader", "")
	node, err := raft.Start(raft.Config{
		Transport: link, Storage: raft.NewMemoryStorage(), StateMachine: &tally{}, Voters: []string{"leader"},
		DisableSnapshots: true,
	})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, node.Close()) })
	require.NoError(t, node.Ready(t.Context()))
	return link.Addr().String()
}

// A sender is a client whose transport gives the request of one command to the function forward.
type sender struct {
	t       *testing.T
	client  *raft.Client
	command []byte
	forward func(call func(timeout time.Duration) ([]byte, error)) ([]byte, error)
}

func newSender(t *testing.T, address string) *sender {
	s := &sender{t: t}
	link := listen(t, "sender", address)
	var err error
	s.client, err = raft.Connect(transport.Intercept(link, transport.Interceptors{Call: s.intercept}), "leader")
	require.NoError(t, err)
	return s
}

func (s *sender) intercept(ctx context.Context, to, service string, request []byte, next transport.CallFunc) ([]byte, error) {
	if s.command == nil || !bytes.HasSuffix(request, s.command) {
		return next(ctx, to, service, request)
	}
	return s.forward(func(timeout time.Duration) ([]byte, error) {
		ctx, cancel := context.WithTimeout(s.t.Context(), timeout) // the test may hold a request beyond its own timeout
		defer cancel()
		return next(ctx, to, service, request)
	})
}

// checkRepetitions repeats commands of both sizes, at once and after many small ones.
func (s *sender) checkRepetitions() {
	for _, size := range []int{smallCommand, largeCommand} {
		s.forward = func(call func(time.Duration) ([]byte, error)) ([]byte, error) {
			response, err := call(patience)
			_, _ = call(silence)
			s.proposeManySmallOnes()
			_, _ = call(silence)
			return response, err
		}
		applied, err := s.propose(size)
		require.NoError(s.t, err)
		require.Equal(s.t, 1, applied, "a command of %d bytes", size)
	}
}

// proposeOvertaken sends a large command only after many small ones that were proposed later.
func (s *sender) proposeOvertaken(timeout time.Duration) (applied int, err error) {
	s.forward = func(call func(time.Duration) ([]byte, error)) ([]byte, error) {
		s.proposeManySmallOnes()
		return call(timeout)
	}
	return s.propose(largeCommand)
}

// propose returns how often the leader has applied a new command, and the error of that command.
func (s *sender) propose(size int) (applied int, err error) {
	before := s.count()
	s.command = bytes.Repeat([]byte("m"), size)
	_, err = s.client.Propose(s.t.Context(), s.command)
	return s.count() - before, err
}

func (s *sender) count() int {
	ctx, cancel := context.WithTimeout(s.t.Context(), patience)
	defer cancel()
	result, err := s.client.Propose(ctx, nil)
	require.NoError(s.t, err)
	return len(result)
}

// proposeManySmallOnes proposes more commands than the 8,192 numbers that a leader remembers.
func (s *sender) proposeManySmallOnes() {
	var calls errgroup.Group
	calls.SetLimit(64)
	for range 8200 {
		calls.Go(func() error {
			_, err := s.client.Propose(s.t.Context(), nil)
			return err
		})
	}
	require.NoError(s.t, calls.Wait())
}
