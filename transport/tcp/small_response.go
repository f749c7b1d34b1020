package tcp

import (
	"context"

	"github.com/parley-go/parley/internal/service"
)

// smallResponseMark is the highest bit of the number of a call. It announces a small response.
// Nodes that do not know it return it as a part of the number.
const smallResponseMark = 1 << 63

// markOf returns smallResponseMark if the context of a call asks for it, and else 0.
func markOf(ctx context.Context) uint64 {
	if service.HasSmallResponse(ctx) {
		return smallResponseMark
	}
	return 0
}

func (r *request) isMarkedSmall() bool { return r.id&smallResponseMark != 0 }

// mayHaveLargeResponse reports whether a request has to wait while large responses pile up.
func (r *request) mayHaveLargeResponse() bool {
	if r.isMarkedSmall() && !r.conn.hadFalseMark.Load() {
		return false
	}
	return r.conn.hasHadLargeResponse(r.name)
}
