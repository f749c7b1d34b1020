package gossip

import (
	"encoding/hex"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/transport/mem"
)

// Released nodes send these bytes. Another layout needs another wireFormat and another file.
func TestEveryKindOfMessageIsFrozen(t *testing.T) {
	var got strings.Builder
	kinds := map[messageKind]bool{}
	for _, m := range samples() {
		kinds[m.kind] = true
		fmt.Fprintln(&got, hex.EncodeToString(m.append(nil)))
	}
	require.Len(t, kinds, int(delta))
	requireGolden(t, "testdata/release2/messages.txt", got.String())
}

// Nodes compare these numbers, so all releases must compute the same.
func TestHashesAreFrozen(t *testing.T) {
	node, err := mem.NewNetwork().Join("a")
	require.NoError(t, err)
	defer node.Close()
	config, err := Config{Transport: node, Cluster: "orders"}.withDefaults()
	require.NoError(t, err)
	c := newCore(config.settings(time.UnixMilli(epoch)), 0)
	for i, name := range strings.Split("bcdefghijk", "") {
		c.merge(&entry{name: name, incarnation: uint64(i + 1)})
	}
	var got strings.Builder
	fmt.Fprintf(&got, "service %s\ncluster %x\nincarnation %x\ndigest %x\n", config.Service, c.cluster, c.self.incarnation, c.digest)
	for _, p := range c.subjects() {
		fmt.Fprintln(&got, "monitors", p.name)
	}
	requireGolden(t, "testdata/release2/hashes.txt", got.String())
}

func requireGolden(t *testing.T, path, got string) {
	t.Helper()
	want, err := os.ReadFile(path)
	require.NoError(t, err)
	require.Equal(t, string(want), got)
}
