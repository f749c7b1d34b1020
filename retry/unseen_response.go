package retry

import (
	"context"
	"log/slog"
	"net/http"
	"sync/atomic"
)

// belongsToGinOrEcho reports whether w is or wraps the writer of one of these routers. There, a
// handler that seems to have written nothing may have failed: echo writes the response for an error
// later, and the handlers of gin can use another writer. A false match only turns a replay into a 409.
func belongsToGinOrEcho(w http.ResponseWriter) bool {
	switch w := w.(type) {
	case interface{ WriteHeaderNow() }, interface{ Before(func()) }:
		return true
	case interface{ Unwrap() http.ResponseWriter }:
		return belongsToGinOrEcho(w.Unwrap())
	}
	return false
}

// warnedOfUnseenResponse is global, because some programs create a Deduplicator for each request.
var warnedOfUnseenResponse atomic.Bool

func warnOfUnseenResponse(ctx context.Context) {
	alreadyWarned := warnedOfUnseenResponse.Swap(true)
	if !alreadyWarned {
		slog.WarnContext(ctx, "retry: a Deduplicator in gin or echo has seen no response, so a repeated request gets status 409: "+
			"attach it with parleygin or parleyecho, before any middleware that writes the responses for errors, "+
			"and call c.Status for an empty response in gin (see docs/routers.md)")
	}
}
