package main

import (
	"fmt"
	"math"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/fxamacker/cbor/v2"
	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/quorum"
)

func TestQuorumScanReturnsEachKeyOnce(t *testing.T) {
	c := startQuorumCluster(t, "a", "b", "c", "d")
	var users []string
	for i := range 25 {
		users = append(users, fmt.Sprintf("user:%02d", i))
		require.Equal(t, "+OK\r\n", c.execute(t.Context(), "a", "MSET", users[i], "v", fmt.Sprint("order:", i), "v"))
	}
	var scanned []string
	for cursor := "0"; ; {
		reply := c.execute(t.Context(), "b", "SCAN", cursor, "MATCH", "user:*", "COUNT", "4")
		lines := strings.Split(reply, "\r\n")
		require.Equal(t, "*2", lines[0], reply)
		for i := 5; i < len(lines); i += 2 {
			scanned = append(scanned, lines[i])
		}
		if cursor = lines[2]; cursor == "0" {
			break
		}
		require.Contains(t, c.execute(t.Context(), "c", "SCAN", cursor), "on the same server")
	}
	require.Equal(t, users, scanned)
	require.Equal(t, ":50\r\n", c.execute(t.Context(), "c", "DBSIZE"))
	require.Equal(t, "*1\r\n$7\r\nuser:07\r\n", c.execute(t.Context(), "d", "KEYS", `us\er:0[7]`))
}

func TestQuorumKeysExpireInTheStore(t *testing.T) {
	c := startQuorumCluster(t, "a", "b", "c")
	store, deadline := c.nodes["a"].store.(*quorumStore).store, time.Now().Add(time.Hour).UnixMilli()
	require.Equal(t, "+OK\r\n", c.execute(t.Context(), "a", "SET", "k", "v", "PXAT", strconv.FormatInt(deadline, 10)))
	value, err := store.Get(t.Context(), "k")
	require.NoError(t, err)
	require.Equal(t, time.UnixMilli(deadline), value.Expires)

	ofRelease2, err := cbor.Marshal(item{Value: []byte("v"), Expires: 1})
	require.NoError(t, err)
	_, err = store.Put(t.Context(), "expired", ofRelease2, quorum.Version{})
	require.NoError(t, err)
	require.Equal(t, "*1\r\n$1\r\nk\r\n", c.execute(t.Context(), "b", "KEYS", "*"))
	require.Equal(t, ":0\r\n", c.execute(t.Context(), "b", "DEL", "expired"))
	value, err = store.Get(t.Context(), "expired")
	require.NoError(t, err)
	require.Empty(t, value.Siblings)
}

// The store does not know when the values expire that v0.2.0 has stored.
func TestQuorumScanLeavesOutExpiredValuesOfRelease2(t *testing.T) {
	for _, names := range [][]string{{"a"}, {"a", "b"}, {"a", "b", "c"}, {"a", "b", "c", "d", "e"}} {
		synctest.Test(t, func(t *testing.T) {
			stores, _ := startDamageableStores(t, names)
			put := func(key string, value []byte) {
				_, err := stores[0].store.Put(t.Context(), key, value, quorum.Version{})
				require.NoError(t, err)
				synctest.Wait()
			}
			requireReply := func(want string, words ...string) {
				for _, store := range stores {
					require.Contains(t, executeAs(t.Context(), newCommands(store, nil), &client{ctx: t.Context()}, words...), want)
				}
			}
			for key, expires := range map[string]int64{"past": 1, "soon": time.Now().Add(time.Second).UnixMilli(), "never": 0} {
				value, err := cbor.Marshal(item{Value: []byte("v"), Expires: expires})
				require.NoError(t, err)
				put(key, value)
			}
			requireReply(":2\r\n", "DBSIZE")
			time.Sleep(2 * time.Second)
			requireReply(":1\r\n", "DBSIZE")
			requireReply("*1\r\n$5\r\nnever\r\n", "KEYS", "*")
			requireReply("*1\r\n$5\r\nnever\r\n", "SCAN", "0")
			put("unreadable", []byte{0xff})
			requireReply("-ERR the value needs a newer kv", "DBSIZE")
		})
	}
}

func TestQuorumKEYSStopsAtTheLimitOfAReply(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		stores, _ := startDamageableStores(t, []string{"a"})
		execute := func(words ...string) string {
			return executeAs(t.Context(), newCommands(stores[0], nil), &client{ctx: t.Context()}, words...)
		}
		count := maxReply/maxKey + quorum.MaxList + 1
		for i := range count {
			require.Equal(t, "+OK\r\n", execute("SET", fmt.Sprintf("%0*d", maxKey, i), "v"))
		}
		require.Regexp(t, `^\*1\r\n`, execute("KEYS", fmt.Sprint("*0", count-1)))

		_, err := stores[0].store.Put(t.Context(), "unreadable", []byte{0xff}, quorum.Version{}) // on the last page
		require.NoError(t, err)
		require.Contains(t, execute("KEYS", "*"), "use SCAN")
	})
}

func TestQuorumDBSIZEFailsWithoutAQuorum(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		stores, _ := startDamageableStores(t, []string{"a", "b", "c"})
		require.NoError(t, stores[1].store.Close())
		require.NoError(t, stores[2].store.Close())
		require.Regexp(t, "^-NOQUORUM ", executeAs(t.Context(), newCommands(stores[0], nil), &client{ctx: t.Context()}, "DBSIZE"))
	})
}

func TestALongScanDisplacesNoOtherCursor(t *testing.T) {
	c := cursors{byID: map[uint64]cursor{}}
	slow, fast := c.add("slow", 0), uint64(0)
	for range 2 * maxCursors {
		_, ok := c.use(fast)
		require.True(t, ok)
		fast = c.add("fast", fast)
	}
	after, _ := c.use(slow)
	require.Equal(t, "slow", after)
	for range maxCursors {
		c.add("abandoned", 0)
	}
	require.Len(t, c.byID, maxCursors)
	for _, id := range []uint64{slow, math.MaxUint64} {
		_, ok := c.use(id)
		require.False(t, ok)
	}
}
