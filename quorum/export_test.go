package quorum_test

import (
	"bytes"
	"os"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/quorum"
)

func startSingleNode(t testing.TB) *cluster {
	return newCluster(t, quorum.Config{N: 1}, "x").startAll("x")
}

func TestExportMovesAllValuesToAnotherN(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		from, to := startSingleNode(t), newCluster(t, quorum.Config{}, abc...).startAll(abc...)
		for i := range 300 {
			from.put("x", key(i), key(i))
		}
		largest := strings.Repeat("\xff", quorum.MaxKey)
		from.put("x", largest, strings.Repeat("v", quorum.MaxValue))
		_, err := from.stores["x"].Delete(t.Context(), key(299), quorum.Version{})
		require.NoError(t, err)

		var export bytes.Buffer
		n, err := from.stores["x"].Export(t.Context(), &export)
		require.NoError(t, err)
		require.Equal(t, 300, n)
		n, err = to.stores["a"].Import(t.Context(), &export)
		require.NoError(t, err)
		require.Equal(t, 300, n)
		keys, err := listAll(to.stores["b"], quorum.Range{})
		require.NoError(t, err)
		require.Equal(t, append(sortedKeys(299), largest), keys)
		require.Equal(t, key(298), to.get("c", key(298)))
		require.Len(t, to.get("c", largest), quorum.MaxValue)
	})
}

func readGoldenExport(t testing.TB) []byte {
	golden, err := os.ReadFile("testdata/release3/export.golden")
	require.NoError(t, err)
	return golden
}

func TestTheExportIsFrozen(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, golden := startSingleNode(t), readGoldenExport(t)
		_, err := c.stores["x"].Import(t.Context(), bytes.NewReader(golden))
		require.NoError(t, err)
		require.Empty(t, c.get("x", "empty"))
		value, err := c.stores["x"].Get(t.Context(), "key")
		require.NoError(t, err)
		require.Equal(t, "value", text(value.Siblings))
		require.Equal(t, time.Unix(4e9, 5), value.Expires)
		var again bytes.Buffer
		_, err = c.stores["x"].Export(t.Context(), &again)
		require.NoError(t, err)
		require.Equal(t, golden, again.Bytes())
	})
}

func TestImportRefusesAnyDamage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store, golden := startSingleNode(t).stores["x"], readGoldenExport(t)
		damaged := [][]byte{slices.Concat(golden, golden)}
		for i := range golden {
			flipped := bytes.Clone(golden)
			flipped[i] ^= 1
			damaged = append(damaged, golden[:i], flipped)
		}
		for _, data := range damaged {
			_, err := store.Import(t.Context(), bytes.NewReader(data))
			require.ErrorIs(t, err, quorum.ErrCorrupt, "%q", data)
		}
		_, err := store.Import(t.Context(), strings.NewReader("parley quorum export\n\x02"))
		require.ErrorIs(t, err, quorum.ErrNewerFormat)
		require.Zero(t, store.Stats().Keys)
	})
}

func FuzzImport(f *testing.F) {
	f.Add(readGoldenExport(f))
	store := startSingleNode(f).stores["x"]
	f.Fuzz(func(t *testing.T, data []byte) {
		if _, err := store.Import(t.Context(), bytes.NewReader(data)); err != nil {
			require.Regexp(t, "corrupt|newer", err.Error())
		}
	})
}
