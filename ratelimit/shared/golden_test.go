package shared

import (
	"fmt"
	"os"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestGoldenMessages(t *testing.T) {
	q := request{incarnation: 7, sequence: 300, key: "user:42", held: 1, returned: 200, minimum: 3, wanted: 40, prefetch: 5}
	var decoded request
	require.NoError(t, decoded.decode(q.append(nil)))
	require.Equal(t, q, decoded)
	got := fmt.Appendf(nil, "request %x\n", q.append(nil))
	for _, s := range []status{statusGranted, statusNotOwner, statusNotReady, statusFull, statusStale} {
		p := response{status: s, kept: 6, granted: 200, remaining: 8, retryAfter: 1 << 40, leaseFor: 9}
		var decoded response
		require.NoError(t, decoded.decode(p.append(nil)))
		require.Equal(t, p, decoded)
		got = fmt.Appendf(got, "response %x\n", p.append(nil))
	}
	want, err := os.ReadFile("testdata/release1/messages.txt")
	require.NoError(t, err)
	require.Equal(t, string(want), string(got))
}

func TestNewerMessageAsksForAnUpgrade(t *testing.T) {
	require.ErrorContains(t, new(request).decode([]byte{2}), "format 2")
	require.ErrorContains(t, new(response).decode([]byte{2}), "upgrade")
}
