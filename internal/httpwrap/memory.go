package httpwrap

import (
	"bytes"
	"io"
	"net/http"
	"strings"

	"github.com/parley-go/parley/transport"
)

// IsInMemory reports whether a body is missing, or is a reader of memory from http.NewRequest.
func IsInMemory(body io.ReadCloser) bool {
	_, ok := lengthInMemory(body)
	return ok
}

// MoveBodyToMemory returns a function whose results are independent readers of the body of req, and
// lets req.GetBody call it. A body that is not in memory needs a ContentLength, and is read and
// closed. An error is a *RequestError.
func MoveBodyToMemory(req *http.Request) (newBody func() io.ReadCloser, err error) {
	body := req.Body
	if body == nil || body == http.NoBody {
		req.GetBody = nil
		return func() io.ReadCloser { return body }, nil
	}
	switch reader := readerOfMemory(body).(type) {
	case *bytes.Buffer:
		newBody = copiesOf(bytes.NewReader(reader.Bytes()))
	case *bytes.Reader:
		newBody = copiesOf(reader)
	case *strings.Reader:
		newBody = copiesOf(reader)
	default:
		data, err := readAndClose(req)
		if err != nil {
			return nil, &RequestError{err}
		}
		newBody = copiesOf(bytes.NewReader(data))
	}
	req.GetBody = func() (io.ReadCloser, error) { return newBody(), nil }
	return newBody, nil
}

// copiesOf returns a function whose results begin at the present offset of reader.
func copiesOf[R bytes.Reader | strings.Reader, P interface {
	*R
	io.Reader
}](reader P) func() io.ReadCloser {
	start := *reader
	return func() io.ReadCloser {
		own := start
		return io.NopCloser(P(&own))
	}
}

// readAndClose returns when the context of req ends, even if the source of the body blocks.
func readAndClose(req *http.Request) ([]byte, error) {
	ctx := req.Context()
	body := &upload{ReadCloser: req.Body, ctx: ctx, hasGetBody: true} // begins no Read after ctx has ended
	defer body.Close()
	var data []byte
	result := make(chan error, 1)
	go func() {
		var err error
		data, err = io.ReadAll(io.LimitReader(body, req.ContentLength+1)) // a wrong length must still fail
		result <- err
	}()
	select {
	case err := <-result:
		return data, err
	case <-ctx.Done():
		return nil, transport.ContextError(ctx)
	}
}
