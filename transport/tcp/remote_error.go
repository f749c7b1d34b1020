package tcp

import (
	"fmt"

	"github.com/parley-go/parley/transport"
)

// maxErrorText is the most bytes of a handler's error that are sent.
const maxErrorText = 4 << 10

// encodeError cuts the text off at maxBody, which must have room for any code.
func encodeError(e *transport.RemoteError, maxBody int) (s status, body []byte) {
	s = statusError
	if e.Code != "" {
		s, body = statusCodedError, append([]byte{byte(len(e.Code))}, e.Code...)
	}
	room := min(maxErrorText, maxBody) - len(body)
	return s, append(body, e.Message[:min(len(e.Message), room)]...)
}

// decodeError returns the error of a handler on node.
func decodeError(node, service string, s status, body []byte) error {
	e := &transport.RemoteError{Node: node, Service: service}
	if s == statusCodedError {
		if len(body) == 0 || len(body) <= int(body[0]) {
			return fmt.Errorf("%w: the code of an error is cut off", errFrame)
		}
		end := 1 + int(body[0])
		e.Code, body = transport.Code(body[1:end]), body[end:]
	}
	e.Message = string(body)
	return e
}
