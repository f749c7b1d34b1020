package tcp

import (
	"context"
	"fmt"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"
)

// Debug logs and mocks print their arguments.
func TestContextCanBePrintedWhileItEnds(t *testing.T) {
	ctx := new(requestContext)
	var ending sync.WaitGroup
	defer ending.Wait()
	ending.Go(func() { ctx.end(context.Canceled) })
	require.Equal(t, "tcp.requestContext", fmt.Sprint(ctx))
}
