package main

import (
	"testing"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/parley-go/parley/examples/internal/process"
)

// The demo starts this program again, for each bank.
func TestMain(m *testing.M) {
	if process.IsChild() {
		main()
		return
	}
	goleak.VerifyTestMain(m)
}

func TestDemo(t *testing.T) { require.NoError(t, run(t.Context(), nil)) }

func TestBadTransfersChangeNothing(t *testing.T) {
	l := newLedger()
	for _, command := range []string{
		"", "null",
		`{"From":"bob","To":"ann","Amount":-5}`,
		`{"From":"ann","To":"bob","Amount":1001}`,
		`{"From":"ann","To":"nobody","Amount":1}`,
		`{"From":"nobody","To":"bob","Amount":1}`,
	} {
		require.Contains(t, l.move([]byte(command)), "refused")
	}
	require.Equal(t, newLedger(), l)
}
