package transport

import "context"

// A CallFunc makes or handles a call. node is the name of the other node.
type CallFunc func(ctx context.Context, node, service string, request []byte) (response []byte, err error)

// An Interceptor runs in place of a call. It calls next to make or handle the call, and can
// change what it passes to next and what it returns. If it does not call next, nothing is
// sent, or the handler does not run.
//
// Interceptors run concurrently.
type Interceptor func(ctx context.Context, node, service string, request []byte, next CallFunc) (response []byte, err error)

// Interceptors are those of one node. Each may be nil. Do not shed the calls of a protocol in Serve,
// because quorum and raft take such an error for a failure of the node.
type Interceptors struct {
	Call  Interceptor // for the calls that this node makes; node is the one that is called
	Serve Interceptor // for the calls that this node handles; node is the caller
}

// Intercept returns a Transport that works like t and runs interceptors for its calls. One
// function can be used for both directions. For further interceptors, call Intercept again
// with the result. The ones that were added first are closest to the network.
//
// Serve is only run for services that are registered with the returned Transport. One-way
// messages are not intercepted.
//
// An interceptor must never repeat a call that may have arrived, so do not use package retry in it.
// It also sees the calls of the protocols, and raft would apply a command twice. Put retries around
// the calls of your own services instead.
func Intercept(t Transport, i Interceptors) Transport {
	return &intercepted{Transport: t, interceptors: i, next: t.Call}
}

type intercepted struct {
	Transport
	interceptors Interceptors
	next         CallFunc // the method value Transport.Call, made once to save an allocation for each call
}

func (t *intercepted) Unwrap() Transport { return t.Transport }

func (t *intercepted) Call(ctx context.Context, to, service string, request []byte) ([]byte, error) {
	if t.interceptors.Call == nil {
		return t.Transport.Call(ctx, to, service, request)
	}
	return t.interceptors.Call(ctx, to, service, request, t.next)
}

func (t *intercepted) Serve(service string, h func(ctx context.Context, from string, request []byte) ([]byte, error)) (stop func()) {
	intercept := t.interceptors.Serve
	if intercept == nil {
		return t.Transport.Serve(service, h)
	}
	next := func(ctx context.Context, from, _ string, request []byte) ([]byte, error) {
		return h(ctx, from, request)
	}
	return t.Transport.Serve(service, func(ctx context.Context, from string, request []byte) ([]byte, error) {
		return intercept(ctx, from, service, request, next)
	})
}
