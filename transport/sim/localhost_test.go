package sim

import (
	"context"
	"net"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestOnlyLocalhostIsAnsweredWithoutTheNameServer(t *testing.T) {
	dial := func() (net.Conn, error) {
		client, server := net.Pipe()
		go func() {
			defer server.Close()
			query := make([]byte, 512)
			if _, err := server.Read(query); err == nil {
				_, _ = server.Write(parseQuery(query).respond(noError, net.IPv4(192, 0, 2, 1)))
			}
		}()
		return client, nil
	}
	resolver := net.Resolver{PreferGo: true, Dial: func(context.Context, string, string) (net.Conn, error) {
		return &localhostConn{dial: dial}, nil
	}}
	for name, want := range map[string]string{"localhost": "127.0.0.1", "service.test.": "192.0.2.1"} {
		addresses, err := resolver.LookupHost(t.Context(), name)
		require.NoError(t, err, name)
		require.Contains(t, addresses, want)
	}
}
