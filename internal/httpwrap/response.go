package httpwrap

import (
	"errors"
	"io"
	"net/http"
	"reflect"
	"sync"
)

// OnBodyEnd calls end once: when the body of resp has been read to its end, when
// reading it has failed (with the error), or when the caller closes it. If the
// response has no body, it calls end at once, because callers need not close
// anything then. An upgraded connection ends when it is closed, because one side
// may still send after the other has finished.
func OnBodyEnd(resp *http.Response, end func(error)) {
	if resp.Body == nil {
		resp.Body = http.NoBody
	}
	if !hasBody(resp) {
		end(nil)
		return
	}
	wrapBody(resp, end)
}

// CancelAfterBody is OnBodyEnd for the function that cancels the request. In HTTP/2, trailers
// that were not announced can follow a header that announces no content. So it waits unless the
// stream has ended with the header. The body of such a stream is a value without any state.
func CancelAfterBody(resp *http.Response, cancel func()) {
	end := func(error) { cancel() }
	if resp.ProtoMajor == 2 && resp.Body != nil && reflect.TypeOf(resp.Body).Size() > 0 {
		wrapBody(resp, end)
	} else {
		OnBodyEnd(resp, end)
	}
}

func wrapBody(resp *http.Response, end func(error)) {
	once := sync.Once{}
	body := responseBody{resp.Body, func(err error) { once.Do(func() { end(err) }) }}
	connection, upgraded := resp.Body.(io.ReadWriteCloser)
	if upgraded {
		resp.Body = upgradedBody{connection, body.end}
		return
	}
	resp.Body = body
}

// hasBody reports whether a response can have a body (RFC 9112, 6.3). The transport
// for HTTP/2 does not use http.NoBody. Other round trippers often leave ContentLength
// at 0 although there is a body.
func hasBody(resp *http.Response) bool {
	switch code := resp.StatusCode; {
	case code == http.StatusSwitchingProtocols:
		return true
	case resp.Body == http.NoBody, resp.ContentLength == 0 && resp.ProtoMajor == 2 && len(resp.Trailer) == 0,
		code >= 100 && code < 200, code == http.StatusNoContent, code == http.StatusNotModified:
		return false
	}
	return resp.Request == nil || resp.Request.Method != http.MethodHead
}

type responseBody struct {
	io.ReadCloser
	end func(error)
}

func (b responseBody) Read(p []byte) (int, error) {
	n, err := b.ReadCloser.Read(p)
	switch {
	case errors.Is(err, io.EOF):
		b.end(nil)
	case err != nil:
		b.end(err)
	}
	return n, err
}

// Close first ends the call: if it interrupts a Read, that is not the error of the
// server.
func (b responseBody) Close() error {
	b.end(nil)
	return b.ReadCloser.Close()
}

// An upgradedBody is the connection after 101 Switching Protocols.
type upgradedBody struct {
	io.ReadWriteCloser
	end func(error)
}

// CloseWrite says that nothing more will be sent, if the connection can say so.
func (b upgradedBody) CloseWrite() error {
	if c, ok := b.ReadWriteCloser.(interface{ CloseWrite() error }); ok {
		return c.CloseWrite()
	}
	return http.ErrNotSupported
}

func (b upgradedBody) Close() error {
	b.end(nil)
	return b.ReadWriteCloser.Close()
}
