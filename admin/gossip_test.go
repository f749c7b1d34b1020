package admin_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/admin"
	"github.com/parley-go/parley/gossip"
	"github.com/parley-go/parley/internal/ops/adminapi"
	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/transport/mem"
)

func TestPageOfTheLastNodeShowsNoLostMemberAsAlive(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network, names := mem.NewNetwork(), []string{"a", "b", "c"}
		var transports []*mem.Transport
		var parts []admin.Part
		for _, name := range names {
			transport := join(t, network, name)
			node := closed(t, must(raft.Start(raft.Config{Transport: transport, Storage: raft.NewMemoryStorage(), StateMachine: machine{}, Voters: names})))
			cluster := closed(t, must(gossip.Start(gossip.Config{Transport: transport, Seeds: names})))
			transports = append(transports, transport)
			parts = append(parts, admin.Raft("state", node), admin.Gossip("members", cluster))
		}
		c := newClient(t, parts[:2]...)
		tones := func() (all []adminapi.Tone) {
			for _, table := range decode[adminapi.View](t, c.get("view.json")).Tables {
				for _, row := range table.Rows {
					if table.Title == "members" {
						all = append(all, row.Cells[1].Tone)
					}
				}
			}
			return all
		}
		time.Sleep(10 * time.Second)
		require.Equal(t, []adminapi.Tone{adminapi.Good, adminapi.Good, adminapi.Good}, tones())

		require.NoError(t, transports[1].Close())
		require.NoError(t, transports[2].Close())
		time.Sleep(5 * time.Second)
		require.Equal(t, []adminapi.Tone{adminapi.Good, adminapi.Warn, adminapi.Warn}, tones())
		time.Sleep(time.Minute)
		require.Equal(t, []adminapi.Tone{adminapi.Bad, adminapi.Bad, adminapi.Good}, tones())
	})
}
