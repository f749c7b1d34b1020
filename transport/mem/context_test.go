package mem

import (
	"context"
	"fmt"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"
)

// Debug logs and mocks print their arguments.
func TestContextCanBePrintedWhileItEnds(t *testing.T) {
	ctx := newRequestContext(t.Context(), nil)
	var ending sync.WaitGroup
	defer ending.Wait()
	ending.Go(func() { ctx.end(context.Canceled) })
	require.Equal(t, "mem.requestContext", fmt.Sprint(ctx))
}
