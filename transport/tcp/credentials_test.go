package tcp_test

import (
	"encoding/base64"
	"fmt"
	"log/slog"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/transport/tcp"
)

func TestCredentialsAreShownWithoutTheirKey(t *testing.T) {
	c := tcp.Credentials{Certificate: []byte("public"), Key: []byte("secret")}
	require.Equal(t, "{ public }", fmt.Sprintf("%s", c))
	for _, verb := range []string{"%v", "%+v", "%#v", "%x", "%d"} {
		t.Run(verb, func(t *testing.T) {
			require.Equal(t, fmt.Sprintf(verb, tcp.Credentials{Certificate: c.Certificate}), fmt.Sprintf(verb, c))
		})
	}
	var log strings.Builder
	slog.New(slog.NewJSONHandler(&log, nil)).Info("start", "credentials", c)
	require.Contains(t, log.String(), base64.StdEncoding.EncodeToString(c.Certificate))
	require.NotContains(t, log.String(), base64.StdEncoding.EncodeToString(c.Key))
}
