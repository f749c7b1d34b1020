package admin_test

import (
	"net/http"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/admin"
	"github.com/parley-go/parley/internal/ops/adminapi"
)

func TestRouteRefusesAFieldThatItDoesNotTake(t *testing.T) {
	const topic, node = `{"topic":"mail"`, `{"name":"a"`
	values := map[string]string{
		"group": `"send"`, "offset": "2", "limit": "1", "since": `"1970-01-01T00:00:00Z"`, "learner": "true", "zone": `"east"`, "weight": "2",
	}
	ofAdd := []string{"learner", "zone", "weight"}
	handler := newClient(t, admin.Queue("jobs", queueWithDeadLetters(t))).handler
	for _, route := range []struct {
		path, body string
		refused    []string
	}{
		{adminapi.PathDeadLetters, sendGroup, []string{"since"}},
		{adminapi.PathDiscard, sendGroup, []string{"since"}},
		{adminapi.PathDiscard, sendGroup + `,"offset":1`, []string{"since"}},
		{adminapi.PathRedeliver, sendGroup, []string{"limit", "since"}},
		{adminapi.PathRedeliver, sendGroup + `,"key":"private key"`, []string{"limit", "since"}},
		{adminapi.PathMove, sendGroup + `,"offset":1`, []string{"limit"}},
		{adminapi.PathDeleteGroup, sendGroup, []string{"offset", "limit", "since"}},
		{adminapi.PathDeleteTopic, topic, []string{"group", "offset", "limit", "since"}},
		{adminapi.PathRemove, node, ofAdd},
		{adminapi.PathLeader, node, ofAdd},
		{adminapi.PathPromote, node, ofAdd},
		{adminapi.PathForget, node, ofAdd},
	} {
		for _, field := range route.refused {
			t.Run(route.path+" with "+field, func(t *testing.T) {
				c := client{t, handler}
				c.post(route.path, route.body+`,"`+field+`":`+values[field]+"}", http.StatusBadRequest, "does not take the field "+field)
				require.Equal(t, []uint64{1, 2, 3}, c.deadOffsets(""))
			})
		}
	}
	// Package time parses this zone, but does not encode it.
	client{t, handler}.post(adminapi.PathDeleteTopic, topic+`,"since":"2020-01-01T00:00:00+24:00"}`, http.StatusBadRequest, "")
}

// A client may have one struct for all routes.
func TestZeroFieldsAreAccepted(t *testing.T) {
	const zeros = `,"since":"0001-01-01T00:00:00Z","limit":0}`
	for _, r := range []struct{ path, body, result string }{
		{adminapi.PathRedeliver, sendGroup + `,"offset":null`, "Redelivered 3"},
		{adminapi.PathDeleteGroup, sendGroup + `,"offset":0`, "is deleted"},
		{adminapi.PathDeleteTopic, `{"topic":"mail","group":"","offset":0`, "is deleted"},
	} {
		t.Run(r.path, func(t *testing.T) {
			newClient(t, admin.Queue("jobs", queueWithDeadLetters(t))).post(r.path, r.body+zeros, http.StatusOK, r.result)
		})
	}
}
