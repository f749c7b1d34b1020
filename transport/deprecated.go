package transport

// A Sharer is a Transport that may pass a body to a receiver without copying it.
//
// Deprecated: Use Send and Receive. All transports of this module copy every body.
type Sharer interface {
	Transport

	// SendShared is like Send, but the caller must not change body afterwards.
	SendShared(to, service string, body []byte) error

	// ReceiveShared is like Receive. If shared is true, h may keep body and must not change it.
	ReceiveShared(service string, h func(from string, body []byte, shared bool)) (stop func())

	// Itself returns its receiver, so that SharerOf recognizes a type that only embeds a Sharer.
	Itself() Transport
}

// SharerOf returns t as a Sharer, unless t is none or only embeds one.
//
// Deprecated: Use t.Send and t.Receive.
func SharerOf(t Transport) (s Sharer, ok bool) {
	s, ok = t.(Sharer)
	if !ok || s.Itself() != t {
		return nil, false
	}
	return s, true
}
