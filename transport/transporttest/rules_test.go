package transporttest_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"time"

	"github.com/parley-go/parley/internal/callerror"
	"github.com/parley-go/parley/retry"
	"github.com/parley-go/parley/transport"
)

// ruleFaults break the rules in the documentation of package transport.
func ruleFaults() []fault {
	failedDial := fmt.Errorf("%w: %w", transport.ErrUnreachable, &net.OpError{Op: "dial", Err: errors.New("refused")})
	return []fault{
		{name: "second attempt is not sent", found: "CloseEndsCallsOfPeers", breaks: repeatsCalls(callerror.WithNotSent(transport.ErrUnreachable, true))},
		{name: "second attempt fails to dial", found: "CloseEndsCallsOfPeers", breaks: repeatsCalls(failedDial)},
		{name: "proxy hides its second attempt", found: "CallIsNotRepeatedAfterRestart", breaks: repeatsCalls(transport.ErrUnreachable)},
		{name: "calls go through package retry", found: "CallIsNotRepeatedAfterRestart CallIsNotRepeatedAfterError", breaks: func(b *broken) {
			b.call = func(ctx context.Context, to, service string, request []byte) ([]byte, error) {
				return retry.Do(ctx, retry.Policy{Backoff: retry.Constant(time.Millisecond)}, func(ctx context.Context) ([]byte, error) {
					return b.Transport.Call(ctx, to, service, request)
				})
			}
		}},
		{name: "every error says not sent", found: "CloseEndsOwnCalls CloseEndsCallsOfPeers", breaks: func(b *broken) {
			b.result(func(response []byte, err error) ([]byte, error) {
				if err != nil {
					err = callerror.WithNotSent(err, true)
				}
				return response, err
			})
		}},
		{name: "codes are lost", found: "HandlersCodeTravels", breaks: func(b *broken) {
			b.result(func(response []byte, err error) ([]byte, error) {
				if remote := new(transport.RemoteError); errors.As(err, &remote) {
					remote.Code = ""
				}
				return response, err
			})
		}},
		{name: "sequence numbers outlast a restart of the sender", found: "NameJoinsAgain", breaks: numbersMessages},
	}
}

// repeatsCalls makes a second attempt after ErrUnreachable, and returns failure if that fails too.
func repeatsCalls(failure error) func(*broken) {
	return func(b *broken) {
		b.call = func(ctx context.Context, to, service string, request []byte) ([]byte, error) {
			response, err := b.Transport.Call(ctx, to, service, request)
			if !errors.Is(err, transport.ErrUnreachable) {
				return response, err
			}
			<-time.After(25 * time.Millisecond)
			response, err = b.Transport.Call(ctx, to, service, request)
			if err != nil {
				return nil, failure
			}
			return response, nil
		}
	}
}

// numbersMessages drops a message unless its number is the highest so far. It supports one peer.
func numbersMessages(b *broken) {
	var sent, highest byte
	b.send = func(to, service string, body []byte) error {
		sent++
		return b.Transport.Send(to, service, append([]byte{sent}, body...))
	}
	b.receive = func(service string, h receiver) func() {
		return b.Transport.Receive(service, func(from string, body []byte) {
			b.mu.Lock()
			isNew := body[0] > highest
			highest = max(highest, body[0])
			b.mu.Unlock()
			if isNew {
				h(from, body[1:])
			}
		})
	}
}
