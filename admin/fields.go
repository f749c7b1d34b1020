package admin

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/parley-go/parley/internal/ops/adminapi"
)

// routeFields has the fields of the routes that share the type of their request. For the other routes,
// the decoder refuses each field that they do not take.
var routeFields = map[string][]string{
	adminapi.PathAdd:         {"part", "name", "learner", "zone", "weight"},
	adminapi.PathRemove:      {"part", "name", "lost"},
	adminapi.PathLeader:      {"part", "name"},
	adminapi.PathPromote:     {"part", "name"},
	adminapi.PathForget:      {"part", "name"},
	adminapi.PathDeadLetters: {"part", "topic", "group", "offset", "key", "keyBase64", "limit"},
	adminapi.PathHotTenants:  {"part", "topic"},
	adminapi.PathDiscard:     {"part", "topic", "group", "offset", "key", "keyBase64", "limit"},
	adminapi.PathRedeliver:   {"part", "topic", "group", "offset", "key", "keyBase64"},
	adminapi.PathMove:        {"part", "topic", "group", "offset", "since"},
	adminapi.PathDeleteGroup: {"part", "topic", "group"},
	adminapi.PathDeleteTopic: {"part", "topic"},
	adminapi.PathRows:        {"part", "table", "prefix", "limit"},
	adminapi.PathExportRows:  {"part", "table", "prefix"},
	adminapi.PathRow:         {"part", "table", "key", "keyBase64"},
	adminapi.PathDeleteRow:   {"part", "table", "key", "keyBase64", "revision"},
}

// checkFields refuses a nonzero field that the route does not take. Otherwise a request that names
// some messages could change all of them.
func checkFields[R any](path string, request R) error {
	taken, isShared := routeFields[path]
	if !isShared {
		return nil
	}
	var fields map[string]json.RawMessage
	text, err := json.Marshal(request) // leaves out the zero values, except for an offset
	if err == nil {
		err = json.Unmarshal(text, &fields)
	}
	if err != nil {
		return badRequest(err.Error())
	}
	for _, name := range slices.Sorted(maps.Keys(fields)) {
		if !slices.Contains(taken, name) && string(fields[name]) != "0" {
			return badRequest(fmt.Sprintf("%s does not take the field %s, only %s", path, name, strings.Join(taken, ", ")))
		}
	}
	return nil
}
