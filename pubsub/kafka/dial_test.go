package kafka

import (
	"net"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"
)

func TestDialOptionsAreToldFromTheOthers(t *testing.T) {
	dialing := []kgo.Opt{kgo.Dialer(refuseDial), kgo.Dialer(nil), kgo.DialTLS(), kgo.DialTLSConfig(nil)}
	require.Len(t, dialOptions(dialing), len(dialing))
	require.Empty(t, dialOptions([]kgo.Opt{kgo.WithHooks(new(clientCounter)), kgo.DisableAutoCommit(), kgo.ClientID("a"), MemoryBudget(0)}))
}

func TestTheDialerKeepsItsTimeout(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0") // it never answers the handshake
	require.NoError(t, err)
	defer listener.Close()
	address := listener.Addr().String()
	opts := []kgo.Opt{kgo.SeedBrokers(address), kgo.DialTLS(), kgo.DialTimeout(time.Nanosecond)}
	client, err := newRetryingClient(opts, func() bool { return false })
	require.NoError(t, err)
	defer client.Close()
	_, err = client.OptValue(kgo.Dialer).(dialFunc)(t.Context(), "tcp", address)
	var failed *net.OpError
	require.ErrorAs(t, err, &failed)
	require.Equal(t, "dial", failed.Op)
	require.True(t, failed.Timeout())
}
