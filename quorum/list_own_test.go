package quorum

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/quorum/internal/hashtree"
)

func TestAListedValueServesOnlyTheRecordOnWhichTheOwnersAgree(t *testing.T) {
	listed := hashtree.Entry{Key: "b", Digest: 7}
	var own listedValues
	_, ok := own.find(listed)
	require.False(t, ok, "the page has not arrived")

	own.page.Store(&valuePage{entries: []hashtree.Entry{listed}, values: [][]byte{[]byte("v")}})
	value, ok := own.find(listed)
	require.True(t, ok)
	require.Equal(t, "v", string(value))
	for _, other := range []hashtree.Entry{{Key: "b", Digest: 8}, {Key: "b"}, {Key: "a", Digest: 7}, {Key: "c", Digest: 7}} {
		_, ok := own.find(other)
		require.False(t, ok, other)
	}
}
