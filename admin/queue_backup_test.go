package admin_test

import (
	"net/http"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/admin"
	"github.com/parley-go/parley/internal/ops/adminapi"
	"github.com/parley-go/parley/pubsub"
	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/raft/wal"
	"github.com/parley-go/parley/transport/mem"
)

func TestBackupOfAQueue(t *testing.T) {
	log := queueWithDeadLetters(t)
	c := newClient(t, admin.Queue("jobs", log))
	dir := t.TempDir()
	require.NoError(t, pubsub.RestoreLog(t.Context(), dir, c.post(adminapi.PathBackup, `{"part":"jobs"}`, http.StatusOK, "").Body))
	require.Equal(t, 3, must(closed(t, must(pubsub.OpenLog(dir, pubsub.LogConfig{}))).Status(t.Context(), "mail", "send")).DeadLetters)

	anonymous := postRequest(adminapi.PathBackup, `{"part":"jobs"}`)
	anonymous.Header.Del("Authorization")
	require.Equal(t, http.StatusUnauthorized, c.do(anonymous).Code)
	require.NoError(t, log.Close())
	c.post(adminapi.PathBackup, `{"part":"jobs"}`, http.StatusConflict, "closed")
}

func TestBackupOfAClientIsRefused(t *testing.T) {
	client := closed(t, must(pubsub.Connect(join(t, mem.NewNetwork(), "a"), "b")))
	newClient(t, admin.Queue("jobs", client)).post(adminapi.PathBackup, `{"part":"jobs"}`, http.StatusConflict, "ask the node that hosts the Log")
}

func TestBackupWithoutAPartIsThatOfTheRaftGroupBesideAQueue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		storage := closed(t, must(wal.Open(t.TempDir(), wal.Config{})))
		node := closed(t, must(raft.Start(raft.Config{Transport: join(t, mem.NewNetwork(), "a"), Voters: []string{"a"}, Storage: storage, StateMachine: machine{}})))
		require.NoError(t, node.Barrier(t.Context()))
		c := newClient(t, admin.Queue("jobs", queueWithDeadLetters(t)), admin.Raft("state", node))
		c.post(adminapi.PathBackup, "{}", http.StatusOK, "parley raft backup")
		c.post(adminapi.PathBackup, `{"part":"jobs"}`, http.StatusOK, "parley queue backup")
		c.post(adminapi.PathBackup, `{"part":"job"}`, http.StatusBadRequest, "choose among jobs")
	})
}

// Such a request is meant for a group of the host, so its result must not replace that group's backup.
func TestBackupWithoutAPartIsNeverThatOfAQueue(t *testing.T) {
	host := closed(t, must(raft.NewHost(raft.HostConfig{Transport: join(t, mem.NewNetwork(), "a")})))
	c := newClient(t, admin.Queue("jobs", queueWithDeadLetters(t)), admin.RaftHost("raft", host))
	c.post(adminapi.PathBackup, "{}", http.StatusBadRequest, "-part jobs")
}

func TestBackupRefusesANameThatFitsAQueueAndARaftGroup(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		host := closed(t, must(raft.NewHost(raft.HostConfig{Transport: join(t, mem.NewNetwork(), "a")})))
		storage := closed(t, must(wal.Open(t.TempDir(), wal.Config{})))
		node := must(host.Start(raft.Config{Group: "jobs", Voters: []string{"a"}, Storage: storage, StateMachine: machine{}}))
		require.NoError(t, node.Barrier(t.Context()))
		c := newClient(t, admin.Queue("jobs", queueWithDeadLetters(t)), admin.RaftHost("raft", host))
		c.post(adminapi.PathBackup, `{"part":"jobs"}`, http.StatusBadRequest, "raft/jobs")
		c.post(adminapi.PathBackup, `{"part":"raft/jobs"}`, http.StatusOK, "parley raft backup")
	})
}
