package replicate

import (
	"context"

	"github.com/parley-go/parley/crdt"
	"github.com/parley-go/parley/transport"
)

// Version1Server makes a Store answer as releases 3 to 5 do.
type Version1Server struct{ transport.Transport }

func (v Version1Server) Serve(service string, h func(context.Context, string, []byte) ([]byte, error)) func() {
	return v.Transport.Serve(service, func(ctx context.Context, from string, body []byte) ([]byte, error) {
		var r request
		if decode(body, &r) != nil || r.isVersion2 {
			return nil, crdt.ErrNewerFormat
		}
		response, err := h(ctx, from, body)
		if err != nil || r.kind != askCursors {
			return response, err
		}
		var p piece
		var answer reply
		if decode(response, &p) != nil || decode(p.data, &answer) != nil {
			return nil, crdt.ErrCorrupt
		}
		answer.hashes = nil
		return encode(&piece{data: encode(&answer)}), nil
	})
}
