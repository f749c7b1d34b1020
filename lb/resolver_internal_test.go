package lb

import (
	"context"
	"errors"
	"net"
	"testing"

	"github.com/stretchr/testify/require"
)

// Package net takes its name servers from the machine, which may have only one. So this test calls Dial itself.
func TestConfirmationStaysWithTheFirstNameServer(t *testing.T) {
	var dialed []string
	errDown := errors.New("connection refused")
	r := &net.Resolver{Dial: func(_ context.Context, network, address string) (net.Conn, error) {
		dialed = append(dialed, network+" "+address)
		return nil, errDown
	}}
	dial := func(r *net.Resolver, network, address string) {
		_, err := r.Dial(t.Context(), network, address)
		require.ErrorIs(t, err, errDown)
	}
	first := withStrictErrors(withFirstServerOnly(r))
	dial(first, "udp", "internal")
	dial(first, "udp", "public")
	dial(first, "tcp", "public")
	dial(r, "udp", "public")
	dial(withFirstServerOnly(r), "udp", "replaced")
	require.Equal(t, []string{"udp internal", "udp internal", "tcp internal", "udp public", "udp replaced"}, dialed)
	require.False(t, first.PreferGo, "a program keeps the resolver of the C library")
}
