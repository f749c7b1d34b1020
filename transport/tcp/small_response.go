package tcp

import (
	"bytes"
	"context"

	"github.com/parley-go/parley/internal/service"
	"github.com/parley-go/parley/transport"
)

// smallResponseMark is an encoded entry of metadata with an empty value. As the first entry of a
// request, it announces a small response. Nodes that do not know it pass it to the handler.
const smallResponseMark = "\x0c\x00parley-small\x00\x00"

// markSmallResponse adds the mark to encoded metadata, if the call asks for it and it fits.
func markSmallResponse(ctx context.Context, metadata []byte) []byte {
	if !service.HasSmallResponse(ctx) || len(smallResponseMark)+len(metadata) > transport.MaxMetadata {
		return metadata
	}
	return append([]byte(smallResponseMark), metadata...)
}

// cutSmallResponseMark returns encoded metadata without the mark.
func cutSmallResponseMark(metadata []byte) (rest []byte, found bool) {
	return bytes.CutPrefix(metadata, []byte(smallResponseMark))
}

// mayHaveLargeResponse reports whether a request has to wait while large responses pile up.
func (r *request) mayHaveLargeResponse() bool {
	if r.markedSmall && !r.conn.hadFalseMark.Load() {
		return false
	}
	return r.conn.hasHadLargeResponse(r.name)
}
