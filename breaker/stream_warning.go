package breaker

import (
	"log/slog"
	"net/http"
	"strings"

	"github.com/parley-go/parley/internal/httpwrap"
)

// adaptiveOf returns the Adaptive that has issued a permit, or nil if another guard has.
func adaptiveOf(owner permitOwner) *Adaptive {
	switch owner := owner.(type) {
	case *caller:
		return owner.adaptive
	case waitedCall:
		return owner.adaptive
	case *delayedCall:
		return adaptiveOf(owner.permitOwner)
	}
	return nil
}

// warnOfLongStream logs a warning if the response that has just begun is the first WebSocket or event
// stream of the Adaptive.
func (a *Adaptive) warnOfLongStream(w *httpwrap.StatusWriter, r *http.Request) {
	isWebSocket := w.IsStream() && strings.EqualFold(r.Header.Get("Upgrade"), "websocket")
	mediaType, _, _ := strings.Cut(w.Header().Get("Content-Type"), ";")
	isEventStream := strings.EqualFold(strings.TrimSpace(mediaType), "text/event-stream")
	if !isWebSocket && !isEventStream {
		return
	}
	warnedBefore := a.warnedOfStream.Swap(true)
	if !warnedBefore {
		slog.Warn("breaker: a WebSocket or event stream runs in an Adaptive; open streams can use up its limit, "+
			"and other requests then get status 503; give long streams a Bulkhead of their own", "path", r.URL.Path)
	}
}
