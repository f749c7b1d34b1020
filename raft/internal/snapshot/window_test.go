package snapshot

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestPieceIsNotLostIfTheShortLastOneOvertakesIt(t *testing.T) {
	const s = time.Second
	w := fetchWindow{size: 1}
	w.arrived(0, 5*s, s/8, PieceSize)
	w.arrived(6*s, 6*s+s/10, s/8, 100)
	require.False(t, w.isLost(5*s, 10*s, s))
	require.True(t, w.isLost(5*s, 20*s, s))
}
