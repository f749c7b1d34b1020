package main

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/admin"
	"github.com/parley-go/parley/quorum"
	"github.com/parley-go/parley/ring"
	"github.com/parley-go/parley/transport/mem"
)

func startStore(t *testing.T) *quorum.Store {
	transport := must(mem.NewNetwork().Join("a"))
	t.Cleanup(func() { require.NoError(t, transport.Close()) })
	store := must(quorum.Start(quorum.Config{Transport: transport, Ring: must(ring.New(ring.Config{}, ring.Node{Name: "a"})), Storage: quorum.NewMemory(), N: 1}))
	t.Cleanup(func() { require.NoError(t, store.Close()) })
	require.NoError(t, store.Ready(t.Context()))
	return store
}

func TestExportAndImport(t *testing.T) {
	from, to, value := startStore(t), startStore(t), bytes.Repeat([]byte("v"), 50_000)
	for i := range 100 { // more than the buffers of a connection hold
		must(from.Put(t.Context(), fmt.Sprint("key-", i), value, quorum.Version{}))
	}
	s := serve(t, newHandler(admin.Quorum("old", from, nil), admin.Quorum("new & empty", to, nil)))
	dir := t.TempDir()
	file, other := filepath.Join(dir, "keys"), filepath.Join(dir, "other")
	s.run(exitOK, "Saved", "export", file, "-part", "old")
	s.run(exitFailed, "This replaces", "export", file, "-part", "old")

	s.run(exitUsage, "is a directory", "import", dir)
	s.run(exitUsage, "several parts fit", "import", file, "-yes")
	s.run(exitFailed, "(?s)replaces the values.*add -yes", "import", file, "-part", "new & empty")
	require.NoError(t, os.WriteFile(other, must(os.ReadFile(file))[1:], 0o600))
	s.run(exitFailed, "after 0 keys.*not written by", "import", other, "-part", "new & empty", "-yes")
	s.env["PARLEY_TOKEN"] = "wrong"
	s.run(exitFailed, "the token is wrong", "import", file, "-part", "new & empty", "-yes")
	require.Zero(t, to.Stats().Keys)

	s.env["PARLEY_TOKEN"] = "secret"
	s.typing("yes\n").run(exitOK, "Imported 100 keys", "import", file, "-part", "new & empty")
	require.Equal(t, [][]byte{value}, must(to.Get(t.Context(), "key-99")).Siblings)
}
