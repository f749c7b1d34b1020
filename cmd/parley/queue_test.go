package main

import (
	"context"
	"encoding/json"
	"log/slog"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/admin"
	"github.com/parley-go/parley/internal/ops/adminapi"
	"github.com/parley-go/parley/pubsub"
)

func TestTopicThatCannotBeOpenedIsNotShownAsEmpty(t *testing.T) {
	dir, config := t.TempDir(), pubsub.LogConfig{SegmentSize: 64 << 10}
	log := must(pubsub.OpenLog(dir, config))
	for range 4 {
		must(log.Append(t.Context(), "orders", "", make([]byte, 64<<10)))
	}
	require.NoError(t, log.Close())
	require.NoError(t, os.Remove(must(filepath.Glob(filepath.Join(dir, "orders.messages", "*.wal")))[1]))
	log = must(pubsub.OpenLog(dir, config))
	defer log.Close()

	s := serve(t, newHandler(admin.Queue("jobs", log)))
	s.run(exitOK, `(?s)1 topic cannot be opened.*orders +\(unknown\) .*missing`, "queue", "list")
	s.run(exitOK, `"name":"orders".*"error":".*missing`, "queue", "list", "-json")
	s.run(exitFailed, "the groups of orders are unknown: .*missing", "queue", "delete", "orders", "billing", "-yes")
	s.run(exitFailed, "deletes topic orders with all its messages and groups. What it has is unknown: .*missing", "queue", "delete", "orders")
	require.Len(t, log.Topics(), 1)
	s.run(exitOK, "is deleted", "queue", "delete", "orders", "-yes")
	require.Empty(t, log.Topics())
}

// queueWithTenant returns a log in which group "send" of topic "hooks" has three waiting messages with a key.
func queueWithTenant(t *testing.T, key, separator string) *pubsub.Log {
	log := must(pubsub.OpenLog(t.TempDir(), pubsub.LogConfig{}))
	t.Cleanup(func() { require.NoError(t, log.Close()) })
	must(log.AppendBatch(t.Context(), "hooks", []pubsub.Record{{Key: "first/"}, {Key: key}, {Key: key}, {Key: key}, {Key: "small/"}}))
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	err := log.Consume(ctx, "hooks", pubsub.Group{Name: "send", Concurrent: 1, TenantSeparator: separator}, func(context.Context, pubsub.Message) error {
		cancel()
		return nil
	})
	require.ErrorIs(t, err, context.Canceled)
	return log
}

func TestQueueListShowsAnyTenantAsText(t *testing.T) {
	for _, c := range []struct{ name, tenant, shown string }{
		{"plain", "acme", `"acme"`},
		{"no name", "", "(no name)"},
		{"like no name", "(no name)", `"(no name)"`},
		{"spaces", " a  1 ", `" a  1 "`},
		{"control characters", "a\r\n\x00\x1b[2J\u009b\u202e", `"a\r\n\x00\x1b[2J\u009b\u202e"`},
		{"not UTF-8", "\xff\x9bü", `"\xff\x9bü"`},
		{"long", strings.Repeat("ü", 500), `"` + strings.Repeat("ü", 40) + `…"`},
	} {
		t.Run(c.name, func(t *testing.T) {
			s := serve(t, newHandler(admin.Queue("jobs", queueWithTenant(t, c.tenant, "/"))))
			s.run(exitOK, `^Queue .*\n.* HOT TENANT +ITS WAITING\n +hooks +send .* 0  `+regexp.QuoteMeta(c.shown)+` +3\n$`, "queue", "list")

			s.onTerminal = true
			output := strings.TrimSpace(s.run(exitOK, "", "queue", "list", "hooks", "-json"))
			require.Equal(t, adminapi.Printable(output), output)
			var queues []adminapi.Queue
			require.NoError(t, json.Unmarshal([]byte(output), &queues))
			hot := queues[0].Topics[0].Groups[0].HotTenant
			require.Equal(t, c.tenant, hot.Name+string(hot.NameBase64))
			require.Equal(t, 3, hot.Waiting)
		})
	}
}

func TestQueueListWithoutAccessToTenants(t *testing.T) {
	token := admin.Token("secret")
	openStatus := func(r *http.Request) (string, error) {
		if r.Method == http.MethodGet {
			return "monitor", nil
		}
		return token(r)
	}
	const table = `\nQueue .*\n.*DEAD LETTERS\n +hooks +send .* 0\n$`
	log := queueWithTenant(t, "private/1", "/")
	for _, c := range []struct {
		name      string
		authorize func(*http.Request) (string, error)
		token     string
		status    int
		want      string
	}{
		{"read-only node", nil, "secret", exitOK, "^The tenants of jobs are not shown: .*has no Authorize" + table},
		{"open status, no token", openStatus, "", exitOK, "^The tenants of jobs are not shown: .*needs a token.*PARLEY_TOKEN.*" + table},
		{"open status, wrong token", openStatus, "wrong", exitOK, "^The tenants of jobs are not shown: .*the token is wrong" + table},
		{"no token", token, "", exitFailed, "needs a token"},
		{"wrong token", token, "wrong", exitFailed, "the token is wrong"},
	} {
		t.Run(c.name, func(t *testing.T) {
			s := serve(t, must(admin.New(admin.Config{Authorize: c.authorize, Logger: slog.New(slog.DiscardHandler)}, admin.Queue("jobs", log))))
			s.env["PARLEY_TOKEN"] = c.token
			require.NotContains(t, s.run(c.status, c.want, "queue", "list"), "private")
			require.NotContains(t, s.run(c.status, "", "queue", "list", "-json"), "private")
		})
	}
}

func TestQueueListAsksForNoTenantsIfTheStatusAnnouncesNone(t *testing.T) {
	handler := newHandler(admin.Queue("jobs", queueWithTenant(t, "acme/1", "")))
	s := serve(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method != http.MethodGet {
			t.Errorf("the command sent %s %s", r.Method, r.URL)
		}
		handler.ServeHTTP(w, r)
	}))
	s.run(exitOK, `^Queue .*\n.*DEAD LETTERS\n +hooks +send .* 0\n$`, "queue", "list")
}
