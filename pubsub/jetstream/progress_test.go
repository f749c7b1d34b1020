package jetstream

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/pubsub/internal/group"
)

// A preload needs DIRECT.GET. Without it, the owner would list the upcoming messages for each
// message that it reads, and could request none of them.
func TestNoPreloadIsPreparedWithoutDirectGet(t *testing.T) {
	for _, direct := range []bool{true, false} {
		var p progress
		p.messages.direct = direct
		require.Equal(t, direct, p.needsPreload(group.Message{Offset: 1}))
	}
}
