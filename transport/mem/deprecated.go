package mem

import "github.com/parley-go/parley/transport"

// SendShared calls Send, which copies body.
//
// Deprecated: Use [Transport.Send].
func (t *Transport) SendShared(to, service string, body []byte) error {
	return t.Send(to, service, body)
}

// ReceiveShared is like Receive. The argument shared of h is always false.
//
// Deprecated: Use [Transport.Receive], and copy a body to keep it.
func (t *Transport) ReceiveShared(service string, h func(from string, body []byte, shared bool)) (stop func()) {
	return t.Receive(service, func(from string, body []byte) { h(from, body, false) })
}

// Itself returns t.
//
// Deprecated: Use t.
func (t *Transport) Itself() transport.Transport { return t }
