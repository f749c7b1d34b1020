package main

import (
	"testing"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/parley-go/parley/examples/internal/process"
)

// The demo starts this program again, for each node.
func TestMain(m *testing.M) {
	if process.IsChild() {
		main()
		return
	}
	goleak.VerifyTestMain(m)
}

func TestDemo(t *testing.T) { require.NoError(t, runDemo(t.Context(), t.Output())) }
