package diagnose

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/internal/raftguard"
)

func TestStaleTaskDoesNotHideThatItsNodeIsNotReady(t *testing.T) {
	problems := staleTasks([]raftguard.StaleTask{{Name: "main.go:7", Err: raftguard.ErrStale}})
	problems = AddUnready(problems, Unready("the node is behind"))
	require.Len(t, problems, 2)
	require.Equal(t, "the task from main.go:7 runs again and again (table: the watch may be behind)", problems[0].Text)
	require.Equal(t, NotReady, problems[1].Kind)
}
