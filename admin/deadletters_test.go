package admin_test

import (
	"context"
	"errors"
	"net/http"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/admin"
	"github.com/parley-go/parley/internal/ops/adminapi"
	"github.com/parley-go/parley/pubsub"
	"github.com/parley-go/parley/retry"
	"github.com/parley-go/parley/transport/mem"
)

// queueWithKeys returns a log in which group "send" of topic "mail" has two dead letters for each of five keys.
func queueWithKeys(t *testing.T) *pubsub.Log {
	log := must(pubsub.OpenLog(t.TempDir(), pubsub.LogConfig{}))
	t.Cleanup(func() { require.NoError(t, log.Close()) })
	records := []pubsub.Record{{Key: "a"}, {Key: "a "}, {Key: ""}, {Key: "\xff"}, {Key: "\ufffd"}}
	must(log.AppendBatch(t.Context(), "mail", append(records, records...)))
	handleMail(t, log, 10, retry.Permanent(errors.New("gone")))
	return log
}

// handleMail returns the offsets of the next n deliveries.
func handleMail(t *testing.T, log *pubsub.Log, n int, result error) (offsets []uint64) {
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	err := log.Consume(ctx, "mail", pubsub.Group{Name: "send", Grace: time.Minute}, func(_ context.Context, m pubsub.Message) error {
		if offsets = append(offsets, uint64(m.Offset)); len(offsets) == n {
			cancel()
		}
		return result
	})
	require.ErrorIs(t, err, context.Canceled)
	return offsets
}

const sendGroup = `{"topic":"mail","group":"send"`

func (c client) deadOffsets(fields string) (offsets []uint64) {
	for _, d := range decode[adminapi.DeadLetters](c.t, c.post(adminapi.PathDeadLetters, sendGroup+fields+"}", http.StatusOK, "")).Letters {
		offsets = append(offsets, d.Offset)
	}
	return offsets
}

func TestKeySelectsDeadLetters(t *testing.T) {
	for fields, want := range map[string][]uint64{
		`,"key":"a"`:            {1, 6},
		`,"key":"a "`:           {2, 7},
		`,"key":""`:             {3, 8},
		`,"keyBase64":""`:       {3, 8},
		`,"keyBase64":"/w=="`:   {4, 9},
		`,"keyBase64":"77+9"`:   {5, 10},
		`,"key":"a","offset":6`: {6},
	} {
		t.Run(fields, func(t *testing.T) {
			count := adminapi.Count(len(want), "dead letter")
			log := queueWithKeys(t)
			c := newClient(t, admin.Queue("jobs", log))
			require.Equal(t, want, c.deadOffsets(fields))
			c.post(adminapi.PathRedeliver, sendGroup+fields+"}", http.StatusOK, "Redelivered "+count)
			require.Len(t, c.deadOffsets(""), 10-len(want))
			require.Equal(t, want, handleMail(t, log, len(want), retry.Permanent(errors.New("still gone"))))

			c.post(adminapi.PathDiscard, sendGroup+fields+"}", http.StatusOK, "Discarded "+count)
			require.Empty(t, c.deadOffsets(fields))
			require.Len(t, c.deadOffsets(""), 10-len(want))
		})
	}
}

func TestUnclearKeyChangesNothing(t *testing.T) {
	c := newClient(t, admin.Queue("jobs", queueWithKeys(t)))
	for _, fields := range []string{`"key":null`, `"keyBase64":null`, `"key":"a","keyBase64":"YQ=="`, "\"key\":\"\xff\"", `"key":"\ud800"`, `"keyBase64":"?"`} {
		for _, path := range []string{adminapi.PathDeadLetters, adminapi.PathRedeliver, adminapi.PathDiscard} {
			c.post(path, sendGroup+","+fields+"}", http.StatusBadRequest, "")
		}
	}
	for _, path := range []string{adminapi.PathMove, adminapi.PathDeleteGroup, adminapi.PathDeleteTopic} {
		c.post(path, sendGroup+`,"offset":0,"key":"a"}`, http.StatusBadRequest, "unknown field")
	}
	c.post(adminapi.PathDiscard, sendGroup+`,"key":"a","offset":2}`, http.StatusNotFound, "that key")
	c.post(adminapi.PathDiscard, sendGroup+`,"key":"a","limit":1}`, http.StatusConflict, "has 2 dead letters now")
	c.post(adminapi.PathDiscard, sendGroup+`,"key":"a","since":"2200-01-01T00:00:00Z"}`, http.StatusBadRequest, "does not take the field since")
	c.post(adminapi.PathDiscard, sendGroup+`,"key":"b"}`, http.StatusOK, "Discarded 0")
	c.post(adminapi.PathDeadLetters, sendGroup+`,"key":"a","limit":1}`, http.StatusOK, `"more":true,"total":2`)
	require.Len(t, c.deadOffsets(""), 10)
}

func TestCanStopSaysThatAServedLogWillBeUnavailable(t *testing.T) {
	log := must(pubsub.OpenLog(t.TempDir(), pubsub.LogConfig{}))
	defer log.Close()
	node := must(mem.NewNetwork().Join("a"))
	defer node.Close()
	c := newClient(t, admin.Queue("jobs", log))
	require.Equal(t, "yes", c.status().CanStop.String())
	defer must(pubsub.Serve(node, log))()
	require.Equal(t, "yes (unavailable while this node is down: jobs)", c.status().CanStop.String())
	require.JSONEq(t, `{"ok":true,"unavailable":["jobs"]}`, c.get(adminapi.PathCanStop).Body.String())
}
