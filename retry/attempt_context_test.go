package retry

import (
	"fmt"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"
)

// Debug logs and mocks print their arguments.
func TestContextCanBePrintedWhileItEnds(t *testing.T) {
	ctx := newAttemptContext(t.Context(), 0)
	var ending sync.WaitGroup
	defer ending.Wait()
	ending.Go(ctx.cancel)
	require.Equal(t, "retry.attemptContext", fmt.Sprint(ctx))
}
