package main

import (
	"context"
	"crypto/ed25519"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/crdt"
	"github.com/parley-go/parley/crdt/replicate"
	"github.com/parley-go/parley/pbft"
	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/raft/wal"
	"github.com/parley-go/parley/transport/mem"
)

// A program starts node a on a log, writes, and stops the node.
type program func(t *testing.T, network *mem.Network, log *wal.Log)

func (p program) run(t *testing.T, dir string) {
	synctest.Test(t, func(t *testing.T) {
		log := must(wal.Open(dir, wal.Config{SegmentSize: 4096}))
		p(t, mem.NewNetwork(), log)
		require.NoError(t, log.Close())
	})
}

func raftProgram(group string, takesSnapshot bool) program {
	return func(t *testing.T, network *mem.Network, log *wal.Log) {
		node := must(raft.Start(raft.Config{Group: group, Transport: join(t, network, "a"), Storage: log, StateMachine: machineWithState{}, Voters: []string{"a"}}))
		defer node.Close()
		for range 6 {
			must(node.Propose(t.Context(), make([]byte, 2000)))
		}
		if takesSnapshot {
			require.NoError(t, node.Snapshot(t.Context()))
		}
	}
}

func replicateProgram(updates int) program {
	return func(t *testing.T, network *mem.Network, log *wal.Log) {
		store := must(replicate.Start(crdt.NewORSet[string], replicate.Config{Transport: join(t, network, "a"), Service: "carts", Storage: log, HistoryBytes: 4096}))
		defer store.Close()
		for range updates {
			require.NoError(t, store.Update(t.Context(), "ann", func(s *crdt.ORSet[string]) { s.Add(strings.Repeat("x", 2000)) }))
		}
	}
}

func pbftProgram() program {
	group := pbft.Group{Name: "g", Members: map[string]ed25519.PublicKey{}}
	keys, disks := map[string]ed25519.PrivateKey{}, map[string]raft.Storage{}
	for _, name := range []string{"a", "b", "c", "d"} {
		keys[name] = ed25519.NewKeyFromSeed([]byte(strings.Repeat(name, ed25519.SeedSize)))
		group.Members[name] = keys[name].Public().(ed25519.PublicKey)
		disks[name] = raft.NewMemoryStorage()
	}
	return func(t *testing.T, network *mem.Network, log *wal.Log) {
		disks["a"] = log
		nodes := map[string]*pbft.Node{}
		for name, key := range keys {
			config := pbft.Config{Group: group, Key: key, Transport: join(t, network, name), Storage: disks[name], StateMachine: machineWithState{}}
			nodes[name] = must(pbft.Start(config))
			defer nodes[name].Close()
		}
		require.NoError(t, nodes["a"].Ready(t.Context()))
		must(nodes["a"].Propose(t.Context(), []byte("x")))
	}
}

func join(t *testing.T, network *mem.Network, name string) *mem.Transport {
	transport := must(network.Join(name))
	t.Cleanup(func() { require.NoError(t, transport.Close()) })
	return transport
}

func readFiles(dir string) map[string]string {
	files := map[string]string{}
	for _, name := range must(listFiles(dir)) {
		files[name] = string(must(os.ReadFile(filepath.Join(dir, name))))
	}
	return files
}

func removeNewestSegment(t *testing.T, dir string) {
	segments := must(filepath.Glob(filepath.Join(dir, "*.wal")))
	require.NoError(t, os.Remove(segments[len(segments)-1]))
}

func TestRecoverRefusesTheLogsOfOtherPackages(t *testing.T) {
	for name, test := range map[string]struct {
		program     program
		hasSnapshot bool
	}{
		"replicate":                 {program: replicateProgram(1)},
		"replicate with a snapshot": {program: replicateProgram(20), hasSnapshot: true},
		"pbft":                      {program: pbftProgram()},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			test.program.run(t, dir)
			require.Equal(t, test.hasSnapshot, must(wal.Verify(dir)).Snapshot.Index > 0)
			before := readFiles(dir)
			shell{t: t}.run(exitFailed, "no Raft membership.*start such a node as it is", "wal", "recover", dir, "-yes")
			require.Equal(t, before, readFiles(dir))
			test.program.run(t, dir)
		})
	}
}

func TestRecoverWarnsThatAnEmptyLogMayBeOfAnotherPackage(t *testing.T) {
	dir := t.TempDir()
	log := must(wal.Open(dir, wal.Config{}))
	must(log.Identify(raft.Identity{Group: "replicate//carts", Node: "a", Disk: 1}))
	require.NoError(t, log.Close())
	shell{t: t}.run(exitFailed, "(?s)belongs to crdt/replicate or pbft.*add -yes", "wal", "recover", dir)
}

func TestRecoverAcceptsARaftGroupWithAnyName(t *testing.T) {
	restored := func(t *testing.T, network *mem.Network, log *wal.Log) {
		node := must(raft.Start(raft.Config{Transport: join(t, network, "a"), Storage: raft.NewMemoryStorage(), StateMachine: machineWithState{}, Voters: []string{"a"}}))
		defer node.Close()
		must(node.Propose(t.Context(), nil))
		var backup strings.Builder
		require.NoError(t, node.Backup(t.Context(), &backup))
		id, members := raft.Identity{Group: "pbft/g", Node: "a"}, raft.Membership{Voters: []string{"a", "b", "c"}}
		require.NoError(t, raft.Restore(log, id, members, strings.NewReader(backup.String())))
	}
	for name, test := range map[string]struct {
		group   string
		program program
	}{
		"only entries":    {"replicate//carts", raftProgram("replicate//carts", false)},
		"with a snapshot": {"pbft/g", raftProgram("pbft/g", true)},
		"only a snapshot": {"pbft/g", restored},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			test.program.run(t, dir)
			shell{t: t}.run(exitOK, "Recovered", "wal", "recover", dir, "-yes")
			raftProgram(test.group, false).run(t, dir)
		})
	}
}

// interrupted runs a command that has got a signal, and returns its exit status and its errors.
func interrupted(t *testing.T, args ...string) (status int, stderr string) {
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	var out strings.Builder
	status = (&app{stdout: io.Discard, stderr: &out}).main(ctx, args)
	return status, out.String()
}

func TestNoChangeBeginsAfterASignal(t *testing.T) {
	intact, cut, certs := t.TempDir(), t.TempDir(), t.TempDir()
	raftProgram("", false).run(t, intact)
	raftProgram("", false).run(t, cut)
	removeNewestSegment(t, cut)
	shell{t: t}.run(exitOK, "", "certs", "-dir", certs, "a")
	for name, test := range map[string]struct {
		dir  string
		args []string
	}{
		"wal recover":                    {intact, []string{"wal", "recover", intact, "-yes"}},
		"wal recover with a missing end": {cut, []string{"wal", "recover", cut, "-yes"}},
		"certs -renew":                   {filepath.Join(certs, "a"), []string{"certs", "-dir", certs, "-renew"}},
	} {
		t.Run(name, func(t *testing.T) {
			before := readFiles(test.dir)
			status, stderr := interrupted(t, test.args...)
			require.Equal(t, exitFailed, status)
			require.Contains(t, stderr, "nothing was changed")
			require.Equal(t, before, readFiles(test.dir))
		})
	}
}

// The signal comes after the confirmation, while the command opens the log.
func TestSignalStopsARecoveryUnlessItHasAcceptedAMissingEnd(t *testing.T) {
	for name, missingEnd := range map[string]bool{"intact": false, "missing end": true} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			raftProgram("", false).run(t, dir)
			if missingEnd {
				removeNewestSegment(t, dir)
			}
			confirmed, _ := wal.Verify(dir)
			require.Equal(t, missingEnd, confirmed.MissingEnd)
			ctx, cancel := context.WithCancel(t.Context())
			cancel()
			_, err := recoverDirectory(ctx, dir, confirmed)
			require.Equal(t, missingEnd, err == nil, err)
			state, _, err := wal.Read(dir)
			require.NoError(t, err)
			require.Equal(t, missingEnd, state.Entries[len(state.Entries)-1].Kind == raft.EntryRecovery)
		})
	}
}
