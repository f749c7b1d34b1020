package operate

import (
	"errors"
	"io"
	"log/slog"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/admin"
	"github.com/parley-go/parley/pubsub"
	"github.com/parley-go/parley/quorum"
	"github.com/parley-go/parley/quorum/bolt"
	"github.com/parley-go/parley/quorum/pebble"
	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/raft/wal"
	"github.com/parley-go/parley/server"
	"github.com/parley-go/parley/transport/mem"
	"github.com/parley-go/parley/transport/tcp"
)

// A pathUser is a store or a command that takes a path.
type pathUser struct {
	// write saves data in a directory that has none.
	write func(t *testing.T, dir string) error
	// find opens the directory again, and requires that data unless the open fails.
	find func(t *testing.T, dir string) error
	// followsLink means that the data of current/../data is in releases/data, and not in data.
	followsLink bool
	// joinsPath means that it ignores a store behind the link.
	joinsPath bool
}

var pathUsers = map[string]pathUser{
	"wal.Open":             {write: writeRaftLog, find: findRaftLog},
	"wal.AcceptMissingEnd": {write: writeLogWithoutEnd, find: acceptMissingEnd},
	"pubsub.OpenLog":       {write: writeQueue, find: findQueue},
	"pebble.Open":          storageUser(func(dir string) (quorumStorage, error) { return pebble.Open(dir, pebble.Config{}) }, false),
	"bolt.Open":            storageUser(func(dir string) (quorumStorage, error) { return bolt.Open(dir+"/store.db", bolt.Config{}) }, true),
	"server.Start":         {write: writeServer, find: findServer, joinsPath: true},
	"wal verify":           {write: writeRaftLog, find: commandSays(`a +1 +2 +0 +intact`, "wal", "verify")},
	"wal dump":             {write: writeRaftLog, find: commandSays(`kept`, "wal", "dump")},
	"wal recover":          {write: writeRaftLog, find: recoverRaftLog},
	"wal restore":          {write: restoreRaftLog, find: findRestoredLog},
	"queue verify":         {write: writeDamagedQueue, find: commandSays(`offsets 1 to 1 of topic "mail"`, "queue", "verify")},
	"queue repair":         {write: writeDamagedQueue, find: repairQueue},
	"certs":                {write: writeCertificates, find: findCertificates},
	"backup":               {write: writeBackup, find: findBackup, followsLink: true},
}

// enterApp makes a new directory the working directory. Its link current leads to releases/42.
func enterApp(t *testing.T, dirs ...string) {
	t.Chdir(t.TempDir())
	for _, dir := range append(dirs, "releases/42") {
		require.NoError(t, os.MkdirAll(dir, 0o700))
	}
	require.NoError(t, os.Symlink("releases/42", "current"))
}

const twoMeanings = `has ".." after a symbolic link`

func TestDataIsFoundAgainUnderEachFormOfPath(t *testing.T) {
	forms := map[string]struct {
		path    string
		dirs    []string // that exist before
		workDir string
		mayFail bool
	}{
		"relative":                       {path: "data", dirs: []string{"data"}},
		"final slash":                    {path: "data/", dirs: []string{"data"}},
		"dot":                            {path: ".", dirs: []string{"data"}, workDir: "data"},
		"link":                           {path: "current"},
		"link with a final slash":        {path: "current/"},
		"dots in a linked directory":     {path: "../data", dirs: []string{"releases/data"}, workDir: "current"},
		"dots behind a link, both exist": {path: "current/../data", dirs: []string{"data", "releases/data"}},
		"dots behind a link, one beside": {path: "current/../data", dirs: []string{"data"}, mayFail: true},
		"dots behind a link, one behind": {path: "current/../data", dirs: []string{"releases/data"}, mayFail: true},
		"dots behind a link, none":       {path: "current/../data"},
	}
	for userName, user := range pathUsers {
		for formName, form := range forms {
			t.Run(userName+"/"+formName, func(t *testing.T) {
				enterApp(t, form.dirs...)
				if form.workDir != "" {
					t.Chdir(must(filepath.Abs(form.workDir)))
				}
				err := user.write(t, form.path)
				if _, missing := os.Stat(form.path); userName == "backup" && missing != nil {
					require.ErrorContains(t, err, "cannot create a file in releases/data", "a backup creates no directory")
					return
				}
				if err != nil && form.mayFail {
					require.ErrorContains(t, err, twoMeanings)
					return
				}
				require.NoError(t, err)
				require.NoError(t, user.find(t, form.path))
			})
		}
	}
}

// The data was written under a plain path, and is then opened as current/../data.
func TestDotsBehindALinkHideNoData(t *testing.T) {
	for userName, user := range pathUsers {
		own, other := "data", "releases/data"
		if user.followsLink {
			own, other = other, own
		}
		for name, test := range map[string]struct {
			home    string
			dirs    []string
			refused bool
		}{
			"in its place": {home: own, dirs: []string{own}},
			"in its place, beside an empty directory": {home: own, dirs: []string{own, other}},
			"in the other place":                      {home: other, dirs: []string{other}, refused: true},
			"in the other place, beside an empty one": {home: other, dirs: []string{own, other}, refused: true},
		} {
			// These have always used their own place without an error.
			if test.refused && (user.joinsPath || userName == "backup" || user.followsLink && len(test.dirs) == 2) {
				continue
			}
			t.Run(userName+"/"+name, func(t *testing.T) {
				enterApp(t, test.dirs...)
				require.NoError(t, user.write(t, test.home))
				if test.refused {
					require.ErrorContains(t, user.find(t, "current/../data"), twoMeanings)
					require.NoError(t, user.find(t, test.home))
					return
				}
				require.NoError(t, user.find(t, "current/../data"))
			})
		}
	}
}

// runParley runs the command in the working directory. If that fails, the error has the output.
func runParley(t *testing.T, args ...string) (string, error) {
	const answerIsNo = 3
	cmd := exec.CommandContext(t.Context(), filepath.Join(binDir, "parley"), args...)
	out, err := cmd.CombinedOutput()
	if err != nil && cmd.ProcessState.ExitCode() != answerIsNo {
		return "", errors.Join(err, errors.New(string(out)))
	}
	return string(out), nil
}

func commandSays(pattern string, args ...string) func(*testing.T, string) error {
	return func(t *testing.T, dir string) error {
		out, err := runParley(t, append(args, dir)...)
		if err == nil {
			require.Regexp(t, pattern, out)
		}
		return err
	}
}

// A lastCommand is a state machine that keeps its last command, and returns the one before.
type lastCommand struct{ data []byte }

func (m *lastCommand) Apply(commands []raft.Command) error {
	for i, c := range commands {
		commands[i].Result, m.data = m.data, append([]byte(nil), c.Data...)
	}
	return nil
}

func (m *lastCommand) Snapshot() (func(io.Writer) error, error) {
	data := m.data
	return func(w io.Writer) error {
		_, err := w.Write(data)
		return err
	}, nil
}

func (m *lastCommand) Restore(r io.Reader) (err error) {
	m.data, err = io.ReadAll(r)
	return err
}

func keep(t *testing.T, node *raft.Node) { must(node.Propose(t.Context(), []byte("kept"))) }

func requireKept(t *testing.T, node *raft.Node) {
	require.Equal(t, "kept", string(must(node.Propose(t.Context(), []byte("kept")))))
}

// quickVoter returns the Config of an only voter that elects itself soon.
func quickVoter() raft.Config {
	return raft.Config{StateMachine: &lastCommand{}, Heartbeat: 10 * time.Millisecond, Election: 100 * time.Millisecond}
}

func startVoter(t *testing.T, storage raft.Storage) *raft.Node {
	config := quickVoter()
	config.Transport = closed(t, must(mem.NewNetwork().Join("a")))
	config.Storage, config.Voters = storage, []string{"a"}
	return closed(t, must(raft.Start(config)))
}

func withRaftNode(t *testing.T, dir string, use func(*testing.T, *raft.Node)) (err error) {
	synctest.Test(t, func(t *testing.T) {
		var log *wal.Log
		if log, err = wal.Open(dir, wal.Config{SegmentSize: 4096}); err == nil {
			use(t, startVoter(t, closed(t, log)))
		}
	})
	return err
}

func writeRaftLog(t *testing.T, dir string) error { return withRaftNode(t, dir, keep) }
func findRaftLog(t *testing.T, dir string) error  { return withRaftNode(t, dir, requireKept) }

func writeLogWithoutEnd(t *testing.T, dir string) error {
	err := withRaftNode(t, dir, func(t *testing.T, node *raft.Node) {
		keep(t, node)
		must(node.Propose(t.Context(), make([]byte, 5000)))
	})
	if err != nil {
		return err
	}
	for _, file := range must(filepath.Glob(filepath.Join(dir, "*.wal")))[1:] {
		require.NoError(t, os.Remove(file))
	}
	return nil
}

func acceptMissingEnd(t *testing.T, dir string) error {
	if err := wal.AcceptMissingEnd(dir); err != nil {
		return err
	}
	return findRaftLog(t, dir)
}

func recoverRaftLog(t *testing.T, dir string) error {
	if err := commandSays("Recovered up to index 2", "wal", "recover", "-yes")(t, dir); err != nil {
		return err
	}
	return findRaftLog(t, dir)
}

func writeBackup(t *testing.T, dir string) error {
	node := startVoter(t, raft.NewMemoryStorage())
	keep(t, node)
	config := admin.Config{Authorize: admin.Loopback, Logger: slog.New(slog.DiscardHandler)}
	page := httptest.NewServer(must(admin.New(config, admin.Raft("state", node))))
	defer page.Close()
	_, err := runParley(t, "backup", "-addr", page.URL, dir+"/backup")
	return err
}

func restoreBackup(t *testing.T, from, to string) error {
	_, err := runParley(t, "wal", "restore", "-name", "a", "-voters", "a", from+"/backup", to)
	return err
}

func findBackup(t *testing.T, dir string) error {
	restored := t.TempDir()
	if err := restoreBackup(t, dir, restored); err != nil {
		return err
	}
	return findRaftLog(t, restored)
}

func restoreRaftLog(t *testing.T, dir string) error {
	backups := t.TempDir()
	require.NoError(t, writeBackup(t, backups))
	return restoreBackup(t, backups, dir)
}

// findRestoredLog also requires that a second restore refuses the directory.
func findRestoredLog(t *testing.T, dir string) error {
	if err := restoreRaftLog(t, dir); err == nil || !strings.Contains(err.Error(), "is not empty") {
		require.Error(t, err)
		return err
	}
	return findRaftLog(t, dir)
}

func withServer(t *testing.T, dir string, use func(*testing.T, *raft.Node)) error {
	s, err := server.Start(server.Config{
		Cluster: "paths", Name: "a", Voters: []string{"a"}, Dir: dir, Listen: "127.0.0.1:0", Plaintext: true,
		Raft: quickVoter(), Logger: slog.New(slog.DiscardHandler),
	})
	if err != nil {
		return err
	}
	defer s.Close()
	use(t, s.Node)
	return nil
}

func writeServer(t *testing.T, dir string) error { return withServer(t, dir, keep) }
func findServer(t *testing.T, dir string) error  { return withServer(t, dir, requireKept) }

func writeQueue(t *testing.T, dir string) error {
	log, err := pubsub.OpenLog(dir, pubsub.LogConfig{})
	if err != nil {
		return err
	}
	must(log.Append(t.Context(), "mail", "", []byte("first message")))
	must(log.Append(t.Context(), "mail", "", []byte("second message")))
	return log.Close()
}

func findQueue(t *testing.T, dir string) error {
	log, err := pubsub.OpenLog(dir, pubsub.LogConfig{})
	if err != nil {
		return err
	}
	defer log.Close()
	require.Len(t, log.Topics(), 1)
	require.Empty(t, log.Topics()[0].Damage)
	require.EqualValues(t, 3, must(log.Append(t.Context(), "mail", "", nil)))
	return nil
}

func writeDamagedQueue(t *testing.T, dir string) error {
	if err := writeQueue(t, dir); err != nil {
		return err
	}
	(&cluster{T: t, dir: dir}).damage("mail.messages/*", "first message")
	return nil
}

func repairQueue(t *testing.T, dir string) error {
	if err := commandSays("Repaired 1 fault", "queue", "repair", "-yes")(t, dir); err != nil {
		return err
	}
	return findQueue(t, dir)
}

type quorumStorage interface {
	quorum.Storage
	io.Closer
}

func storageUser(open func(dir string) (quorumStorage, error), followsLink bool) pathUser {
	record := quorum.Record{Version: quorum.Version{Time: 1, Node: "a"}, Value: []byte("kept")}
	write := func(t *testing.T, dir string) error {
		s, err := open(dir)
		if err != nil {
			return err
		}
		return errors.Join(s.Put("key", record), s.Close())
	}
	find := func(t *testing.T, dir string) error {
		s, err := open(dir)
		if err != nil {
			return err
		}
		defer s.Close()
		require.Equal(t, record, must(s.Get("key")))
		return nil
	}
	return pathUser{write: write, find: find, followsLink: followsLink}
}

func writeCertificates(t *testing.T, dir string) error {
	_, err := runParley(t, "certs", "a", "-dir", dir)
	return err
}

func findCertificates(t *testing.T, dir string) error {
	if err := commandSays(`(?m)^ +a `, "certs", "-dir")(t, dir); err != nil {
		return err
	}
	_, err := tcp.LoadTLS(dir+"/a", nil)
	return err
}
