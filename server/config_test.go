package server

import (
	"flag"
	"net"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestTheAdvertisedAddressHasAHost(t *testing.T) {
	everywhere := &net.TCPAddr{IP: net.IPv6unspecified, Port: 7946}
	got, err := (&Config{Seeds: []string{"127.0.0.1:7001"}}).advertised(everywhere)
	require.NoError(t, err)
	require.Equal(t, "127.0.0.1:7946", got)
	got, err = (&Config{Advertise: "a.internal:1"}).advertised(everywhere)
	require.NoError(t, err)
	require.Equal(t, "a.internal:1", got)
	for listener, want := range map[string]string{":8080": "127.0.0.1:8080", "a.internal:80": "a.internal:80", "a.sock": "a.sock"} {
		got, err = (&Config{Seeds: []string{"127.0.0.1:7001"}}).advertised(&net.UnixAddr{Name: listener})
		require.NoError(t, err)
		require.Equal(t, want, got)
	}

	var ips []net.IP
	for _, text := range []string{"127.0.0.1", "::1", "fe80::1", "10.0.0.7"} {
		ips = append(ips, net.ParseIP(text))
	}
	require.Equal(t, ips[3:], routable(ips))
}

func TestADelayNeedsAUnit(t *testing.T) {
	flags := flag.NewFlagSet("test", flag.ContinueOnError)
	new(Config).RegisterFlags(flags)
	require.ErrorContains(t, flags.Set("drain-delay", "5"), "such as 5s")
}
