package transporttest

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/transport"
)

func TestPatienceIsUsedWithoutTimeout(t *testing.T) {
	join := func(string) transport.Transport { return nil }
	for timeout, want := range map[time.Duration]time.Duration{0: time.Hour, time.Minute: time.Minute} {
		c := newCheck(t, Network{Join: join, Timeout: timeout, Patience: time.Hour})
		require.Equal(t, want, c.timeout)
		c.end()
	}
}
