package main

import (
	"fmt"
	"math"
	"strconv"
	"strings"
	"testing"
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
