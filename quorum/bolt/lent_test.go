package bolt

import (
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/internal/testkit/lendtest"
	"github.com/parley-go/parley/quorum"
)

// This is a row of the table in verify/keys.
func TestNoKeyOrValueIsKept(t *testing.T) {
	require.NoError(t, lendtest.Compare(func(l *lendtest.Lender) {
		s := open(t, filepath.Join(t.TempDir(), "records"))
		defer l.Restore()
		record := quorum.Record{Version: quorum.Version{Time: 1, Node: "a"}, Value: l.Bytes("of user1")}
		require.NoError(t, s.Put(l.Text("user1"), record))
		l.Reuse()
		l.Note(s.Get(l.Text("user1")))
		require.NoError(t, s.Delete(l.Text("user1")))
		l.Reuse()
		l.Note(s.Get("user1"))
	}))
}
