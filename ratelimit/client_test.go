package ratelimit_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/ratelimit"
)

func TestClientsBehindATranslatorHaveTheirOwnKeys(t *testing.T) {
	for remote, want := range map[string]string{
		"[64:ff9b::192.0.2.1]:1":     "64:ff9b::c000:201",
		"[64:ff9b:1:a::192.0.2.1]:1": "64:ff9b:1:a::c000:201",
		"[64:ff9b:2::192.0.2.1]:1":   "64:ff9b:2::/64",
		"[2001:db8::192.0.2.1]:1":    "2001:db8::/64",
	} {
		t.Run(remote, func(t *testing.T) {
			require.Equal(t, want, keyFor(ratelimit.ByClientIP, remote))
			require.Equal(t, want, keyFor(ratelimit.ByForwardedFor(), remote))
		})
	}
}
