package pebble

import (
	"bytes"
	"slices"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/quorum"
	"github.com/parley-go/parley/ring"
	"github.com/parley-go/parley/transport/mem"
)

func isWanted(_ string, value []byte) (bool, error) {
	return bytes.HasPrefix(value, []byte("wanted")), nil
}

// startAlone starts a single node, for whose page a list has to wait.
func startAlone(t *testing.T) *quorum.Store {
	members, err := ring.New(ring.Config{}, nodes("a")...)
	require.NoError(t, err)
	c := &cluster{t, quorum.Config{Ring: members, N: 1}, mem.NewNetwork(), map[string]quorum.Storage{}, map[string]*quorum.Store{}, map[string]func(){}}
	c.start("a", mustOpen(t, t.TempDir()))
	c.waitUntilEqual("a")
	return c.stores["a"]
}

func TestListFuncReadsOnlyTheValuesThatExceedItsMemory(t *testing.T) {
	const keys, valuesThatFit = 20, (1 << 20) / quorum.MaxValue
	store := startAlone(t)
	inParallel(t, keys, func(i int) error {
		value := make([]byte, quorum.MaxValue)
		if i%2 == 0 {
			copy(value, "wanted")
		}
		_, err := store.Put(t.Context(), key(i), value, quorum.Version{})
		return err
	})
	var wanted []string
	for i := 0; i < keys; i += 2 {
		wanted = append(wanted, key(i))
	}
	before := store.Stats().Reads
	listed, _, err := store.ListFunc(t.Context(), quorum.Range{}, isWanted)
	require.NoError(t, err)
	require.ElementsMatch(t, wanted, listed)
	require.EqualValues(t, 1+keys-valuesThatFit, store.Stats().Reads-before)
}

func TestListFuncIgnoresStaleValuesOfItsOwnNode(t *testing.T) {
	c := startCluster(t, quorum.Config{})
	put := func(key, value string) {
		_, err := c.stores["c"].Put(t.Context(), key, []byte(value), quorum.Version{})
		require.NoError(t, err)
	}
	put("gained", "other")
	put("kept", "wanted")
	put("lost", "wanted")
	c.waitUntilEqual("abc")
	c.restart("a", func(string) {
		put("gained", "wanted")
		put("lost", "other")
	})
	c.eventually("the node lists its keys", func() bool {
		listed, _, err := c.stores["a"].ListFunc(t.Context(), quorum.Range{}, isWanted)
		assert.True(t, err != nil || slices.Equal([]string{"gained", "kept"}, listed), listed)
		return err == nil
	})
}
