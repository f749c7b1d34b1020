package kafka

import (
	"context"
	"errors"
	"net"
	"os"
	"runtime"
	"slices"

	"github.com/twmb/franz-go/pkg/kgo"
)

type dialFunc = func(ctx context.Context, network, address string) (net.Conn, error)

// newRetryingClient returns a client that retries requests after failed dials while shouldRetry is
// true. It would otherwise give up its partitions after two of them, long before the session ends.
func newRetryingClient(opts []kgo.Opt, shouldRetry func() bool) (*kgo.Client, error) {
	dial, err := dialerOf(opts)
	if err != nil {
		return nil, err
	}
	retrying := kgo.Dialer(func(ctx context.Context, network, address string) (net.Conn, error) {
		conn, err := dial(ctx, network, address)
		if failed, ok := errors.AsType[*net.OpError](err); ok && failed.Op == "dial" && shouldRetry() {
			return nil, temporaryError{err}
		}
		return conn, err
	})
	return kgo.NewClient(append(slices.Clip(opts), retrying, kgo.DialTLSConfig(nil))...) // dial includes TLS
}

// dialerOf returns the dialer that some options describe, with its timeout and TLS. Only a client
// can tell. That one is abandoned before it starts, so that the caller's hooks never see it.
func dialerOf(opts []kgo.Opt) (dial dialFunc, err error) {
	done := make(chan struct{})
	go func() {
		defer close(done)
		_, err = kgo.NewClient(slices.Concat([]kgo.Opt{kgo.WithHooks(dialerHook{&dial})}, opts)...)
	}()
	<-done
	return dial, err
}

type dialerHook struct{ dial *dialFunc }

// OnNewClient implements kgo.HookNewClient. It ends the goroutine that creates the client.
func (h dialerHook) OnNewClient(client *kgo.Client) {
	*h.dial = client.OptValue(kgo.Dialer).(dialFunc)
	runtime.Goexit()
}

// A temporaryError matches all that its cause matches, except an os.SyscallError. The client
// never retries a dial with one of those.
type temporaryError struct{ cause error }

func (e temporaryError) Error() string        { return e.cause.Error() }
func (e temporaryError) Temporary() bool      { return true }
func (e temporaryError) Is(target error) bool { return errors.Is(e.cause, target) }

func (e temporaryError) As(target any) bool {
	_, isHidden := target.(**os.SyscallError)
	return !isHidden && errors.As(e.cause, target)
}
