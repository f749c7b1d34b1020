package table_test

import (
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/raft/wal"
)

var release19 = flag.String("release19-users", "", "the `program` ./users, built with release 19")

// newLoad returns a load without rows, and a MaxBytes that has room for them, but not for an index. With -large
// that is about the default.
func newLoad(t *testing.T) (l *load, maxBytes int) {
	l = &load{t: t, replicas: newReplicas(t), acknowledged: map[string]int{}, uncertain: map[int]bool{}}
	l.rows = 6000
	l.pause = 80 * time.Millisecond
	if *large {
		l.rows = 500_000
		l.pause = 20 * time.Millisecond
	}
	return l, l.rows * 536
}

func (l *load) startAll(v version) {
	for _, r := range l.replicas {
		r.start(v)
	}
}

func (l *load) admitAll() {
	for _, r := range l.replicas {
		l.admit(r)
	}
}

func (l *load) replace(r *replica, v version) {
	l.drain(r)
	r.stop()
	r.start(v)
}

// roll deploys a version to one replica after the other, each time until that is ready.
func (l *load) roll(v version, replicas ...*replica) {
	for _, r := range replicas {
		l.replace(r, v)
		l.admit(r)
	}
}

// awaitProgress waits until a replica has applied a share of the build.
func (r *replica) awaitProgress(share float64) {
	eventually(r.t, func() error {
		if s := r.state(); len(s.Indexes) == 0 || s.Indexes[0].Progress < share {
			return fmt.Errorf("the build on %s has not reached %v: %+v", r.name, share, s)
		}
		return nil
	})
}

// awaitNoIndex waits until a replica has no trace of an index.
func (r *replica) awaitNoIndex() {
	eventually(r.t, func() error {
		if s := r.state(); len(s.Indexes) > 0 {
			return fmt.Errorf("%s still has an index: %+v", r.name, s)
		}
		return nil
	})
}

// noteKill logs how far a replica is with the build. A small one can end before the signal comes.
func (r *replica) noteKill(killed *replica) {
	index := r.state().Indexes[0]
	r.t.Logf("PHASE   %s was killed at %.0f%% of the build", killed.name, 100*index.Progress)
	require.False(r.t, *large && index.Ready, "the kill has missed the build")
}

// putTwins gives two users, whom the writers leave alone, the same address. It returns the error for the second.
func (r *replica) putTwins() error {
	r.must("/put", "twin000001 twin.0@example.com")
	_, err := r.post("/put", "twin000002 twin.0@example.com")
	return err
}

// restore replaces the directory of a stopped replica, as "parley wal restore" does for each group.
func (r *replica) restore(backups map[string]string) {
	require.NoError(r.t, os.RemoveAll(r.dir))
	for group, backup := range backups {
		log, err := wal.Open(filepath.Join(r.dir, group), wal.Config{})
		require.NoError(r.t, err)
		err = raft.Restore(log, raft.Identity{Group: group, Node: r.name}, raft.Membership{Voters: names}, strings.NewReader(backup))
		require.NoError(r.t, errors.Join(err, log.Close()))
	}
}

// Under steady writes, real processes get a unique index, lose it in a rollback, and build it again after a restore.
// Calls may fail only on a node that is killed, and during the restore. For half a million rows, run
//
//	go -C verify test ./table -run DeployOfAnIndex -large -v -timeout 1h
func TestDeployOfAnIndex(t *testing.T) {
	l, maxBytes := newLoad(t)
	first := version{binary: buildUsers(t), maxBytes: maxBytes}
	roomy := version{binary: first.binary, maxBytes: 2 * maxBytes}
	indexed := version{binary: first.binary, maxBytes: 2 * maxBytes, indexed: true}
	a := l.replicas[0]

	l.harmless("start and fill", func() {
		l.startAll(first)
		a.startNewCluster()
		l.admitAll()
		l.fill()
	})
	l.start()
	l.harmless("raise MaxBytes", func() { l.roll(roomy, l.replicas...) })

	backups := map[string]string{}
	beforeBackup, _ := l.mark()
	l.harmless("back up", func() {
		for _, group := range []string{"state", "lease"} {
			backups[group] = a.must("/backup?"+group, "")
		}
	})
	_, lastInBackup := l.mark()

	deployThroughKills(l, indexed)
	for _, r := range l.replicas {
		require.ErrorContains(t, r.putTwins(), "table: duplicate", r.name)
	}
	s := a.state()
	require.Greater(t, s.Bytes, int64(maxBytes), "the index has needed the higher MaxBytes")
	require.Zero(t, s.Indexes[0].Duplicates)
	l.harmless("check, with the writers held", l.check)

	l.harmless("roll back", func() { l.roll(roomy, l.replicas...) })
	l.harmless("the rest of the drop", func() {
		for _, r := range l.replicas {
			r.awaitNoIndex()
		}
	})
	require.NoError(t, a.putTwins())
	l.harmless("check, with the writers held", l.check)

	l.phase("restore, until all have the index", func() {
		for _, r := range l.replicas {
			l.drain(r)
		}
		l.rewind(beforeBackup, lastInBackup)
		restoreAll(l, backups, indexed)
	})
	l.harmless("write after the restore", func() { time.Sleep(500 * time.Millisecond) })
	require.ErrorContains(t, a.putTwins(), "table: duplicate")
	l.harmless("check, with the writers held", l.check)
}

// deployThroughKills kills the node that builds the index, and then the leader, or another node that is in service.
func deployThroughKills(l *load, indexed version) {
	a, others := l.replicas[0], l.replicas[1:]
	l.harmless("index on a, kill -9 of a, and restart", func() {
		l.replace(a, indexed)
		others[0].awaitProgress(0.2)
		a.kill()
		others[0].noteKill(a)
		a.start(indexed)
		others[0].awaitProgress(0.6)
	})
	o := l.phase("kill -9 of the leader, until all are ready", func() {
		leader := a.state().Leader
		victim := others[max(0, slices.IndexFunc(others, func(r *replica) bool { return r.name == leader }))]
		victim.kill()
		l.drain(victim)
		a.noteKill(victim)
		l.t.Logf("PHASE   the leader was %q", leader)
		victim.start(victim.version)
		l.admit(a)
		l.admit(victim)
	})
	require.Less(l.t, o.slowest, callTimeout)
	l.harmless("index on b and c", func() { l.roll(indexed, others...) })
}

func restoreAll(l *load, backups map[string]string, v version) {
	for _, r := range l.replicas {
		r.kill()
		r.restore(backups)
	}
	l.startAll(v)
	a := l.replicas[0]
	eventually(l.t, func() error {
		if reason := a.state().NoLeaderReason; !strings.Contains(reason, "only a backup") {
			return fmt.Errorf("a has not found its backup: %s", reason)
		}
		return nil
	})
	a.startNewCluster()
	l.admitAll()
}

// Release 19 would stop at the first command of an index. So the deploy must stop at its first node, and write nothing.
// ".ci/run upgrade" runs this test. It can go once no upgrade starts from release 19.
func TestIndexBesideRelease19(t *testing.T) {
	if *release19 == "" {
		t.Skip("needs -release19-users")
	}
	l, maxBytes := newLoad(t)
	old := version{binary: *release19, maxBytes: 2 * maxBytes}
	upgraded := version{binary: buildUsers(t), maxBytes: old.maxBytes}
	indexed := version{binary: upgraded.binary, maxBytes: old.maxBytes, indexed: true}
	a, b := l.replicas[0], l.replicas[1]

	l.harmless("start and fill release 19", func() {
		l.startAll(old)
		l.admitAll()
		l.fill()
	})
	l.start()
	l.harmless("index on a, beside two old nodes", func() {
		l.replace(a, indexed)
		requireStuck(a, `"b", "c" runs an older release`)
	})
	l.harmless("upgrade b, beside the waiting a", func() {
		l.roll(upgraded, b)
		requireStuck(a, `: "c" runs an older release`)
	})
	l.harmless("kill -9 of a, and restart", func() {
		a.kill()
		a.start(indexed)
		requireStuck(a, `: "c" runs an older release`)
	})
	for _, r := range l.replicas[1:] {
		require.NoError(t, r.probe())
		require.Empty(t, r.state().Indexes)
		require.NoError(t, r.putTwins())
	}
	l.harmless("roll back to release 19", func() { l.roll(old, l.replicas...) })
	l.harmless("check, with the writers held", l.check)
}

// requireStuck requires that the probe and the calls of a replica fail, with a cause.
func requireStuck(r *replica, cause string) {
	namesCause := func(text string) bool { return strings.Contains(strings.ReplaceAll(text, `\"`, `"`), cause) } // also in JSON
	eventually(r.t, func() error {
		err := r.probe()
		require.Error(r.t, err, "%s is ready", r.name)
		if !namesCause(err.Error()) {
			return err
		}
		return nil
	})
	for _, path := range []string{"/put", "/find?nobody"} {
		_, err := r.post(path, "nobody nobody")
		require.ErrorContains(r.t, err, cause)
		r.t.Logf("PHASE   %v", err)
	}
	if *large { // longer than the TTL of a lease, and than each pause of the node between its tries
		time.Sleep(20 * time.Second)
		require.Error(r.t, r.probe(), "%s is ready", r.name)
	}
}
