package httpwrap

import (
	"io"
	"net/http"
	"reflect"
	"sync/atomic"
	"time"
)

// maxCloseTime is how long Close may block before its request is cancelled.
const maxCloseTime = 100 * time.Millisecond

// CancelAfterBody cancels a request when its response no longer needs the context: when the body
// has been read to its end, has failed or is closed, and at once if there is no body. An upgraded
// connection needs it until it is closed. Like a context.CancelFunc, cancel must allow repeated and
// concurrent calls.
func CancelAfterBody(resp *http.Response, cancel func()) {
	if resp.Body == nil {
		resp.Body = http.NoBody
	}
	if !hasBody(resp) && !mayGetTrailers(resp) {
		cancel()
		return
	}
	if connection, upgraded := resp.Body.(io.ReadWriteCloser); upgraded {
		resp.Body = upgradedBody{connection, cancel}
		return
	}
	body := &cancelingBody{ReadCloser: resp.Body, cancel: cancel}
	body.closeFirst.Store(resp.ProtoMajor == 1)
	resp.Body = body
}

// mayGetTrailers reports whether an HTTP/2 stream is still open. Trailers that were not announced can
// follow a header that announces no content. If the stream has ended with the header, its body is a
// value without any state.
func mayGetTrailers(resp *http.Response) bool {
	return resp.ProtoMajor == 2 && reflect.TypeOf(resp.Body).Size() > 0
}

// A cancelingBody cancels its request when it has been read or closed.
type cancelingBody struct {
	io.ReadCloser
	cancel func()
	// closeFirst is set while an HTTP/1 body has not ended and no Read is running.
	closeFirst atomic.Bool
}

func (b *cancelingBody) Read(p []byte) (int, error) {
	closeFirst := b.closeFirst.Swap(false)
	n, err := b.ReadCloser.Read(p)
	if err != nil {
		b.cancel()
		return n, err
	}
	b.closeFirst.Store(closeFirst)
	return n, nil
}

// Close cancels last if that can save the connection. From Go 1.27 on, net/http reads the rest of a
// short HTTP/1 body and keeps its connection, unless the request was cancelled before Close.
// Otherwise Close cancels first, which interrupts a running Read.
func (b *cancelingBody) Close() error {
	if !b.closeFirst.Swap(false) {
		b.cancel()
		return b.ReadCloser.Close()
	}
	defer b.cancel()
	limit := time.AfterFunc(maxCloseTime, b.cancel)
	defer limit.Stop()
	return b.ReadCloser.Close()
}
