//go:build linux

package wan

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestAFullLinkDelaysPacketsAndThenDropsThem(t *testing.T) {
	l := link{inFlight: make(chan *packet, maxInFlight)}
	var now time.Time
	for range 200 {
		l.send(make([]byte, 1250), Shape{RoundTrip: 70 * time.Millisecond, Mbit: 10}, now) // 1 ms each
	}
	require.Len(t, l.inFlight, 101)
	for i := range time.Duration(101) {
		require.Equal(t, (36+i)*time.Millisecond, (<-l.inFlight).due.Sub(now))
	}
}

func TestALinkLosesItsShareOfPackets(t *testing.T) {
	l := link{inFlight: make(chan *packet, maxInFlight)}
	for range 4000 {
		l.send(nil, Shape{Loss: 0.25}, time.Time{})
	}
	require.InDelta(t, 3000, len(l.inFlight), 250) // nine standard deviations
}
