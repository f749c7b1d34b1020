package pbft

import (
	"encoding/json"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestConfigIsShownWithoutItsKey(t *testing.T) {
	show := func(key string) string {
		var out strings.Builder
		config := Config{Group: Group{Name: "ledger"}, Key: []byte(key), Timeout: time.Minute}
		fmt.Fprintf(&out, "%v %+[1]v %#[1]v %[1]s %[1]x %[1]d %+v\n", config, struct{ Node *Config }{&config})
		noTime := &slog.HandlerOptions{ReplaceAttr: func(_ []string, a slog.Attr) slog.Attr {
			if a.Key == slog.TimeKey {
				return slog.Attr{}
			}
			return a
		}}
		slog.New(slog.NewTextHandler(&out, noTime)).Info("start", "config", config)
		slog.New(slog.NewJSONHandler(&out, noTime)).Info("start", "config", &config)
		return out.String()
	}
	require.Equal(t, show("one secret"), show("another"))
	require.Contains(t, show("one secret"), "Timeout:1m0s")
	require.Contains(t, show("one secret"), `"Name":"ledger"`)
}

func TestSavedConfigKeepsItsKey(t *testing.T) {
	saved, err := json.Marshal(Config{Key: []byte("secret")})
	require.NoError(t, err)
	var loaded Config
	require.NoError(t, json.Unmarshal(saved, &loaded))
	require.Equal(t, "secret", string(loaded.Key))
}
