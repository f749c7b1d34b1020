package kafka

import (
	"context"
	"errors"
	"net"
	"os"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

type dialFunc = func(ctx context.Context, network, address string) (net.Conn, error)

// newRetryingClient returns a client that retries requests after failed dials while shouldRetry is
// true. It would otherwise give up its partitions after two of them, long before the session ends.
func newRetryingClient(opts []kgo.Opt, shouldRetry func() bool) (*kgo.Client, error) {
	if err := kgo.ValidateOpts(opts...); err != nil {
		return nil, err
	}
	d := &retryingDialer{opts: dialOptions(opts), shouldRetry: shouldRetry}
	replaced := []kgo.Opt{kgo.Dialer(d.dial), kgo.DialTLSConfig(nil)} // d includes TLS
	return kgo.NewClient(slices.Concat([]kgo.Opt{kgo.WithHooks(d)}, opts, replaced)...)
}

// dialOptions returns the options that set or clear the dialer or TLS. Options are opaque, but
// only these have an effect on the rule that a client cannot have both.
func dialOptions(opts []kgo.Opt) (found []kgo.Opt) {
	isValid := func(opts ...kgo.Opt) bool { return kgo.ValidateOpts(opts...) == nil }
	dialer, tls := kgo.Dialer(refuseDial), kgo.DialTLS()
	for _, opt := range opts {
		sets := isValid(dialer, opt) != isValid(tls, opt)
		clears := isValid(dialer, tls, opt)
		if sets || clears {
			found = append(found, opt)
		}
	}
	return found
}

func refuseDial(context.Context, string, string) (net.Conn, error) { return nil, net.ErrClosed }

// A retryingDialer wraps the dialer that its options describe.
type retryingDialer struct {
	opts        []kgo.Opt
	shouldRetry func() bool
	wrapped     dialFunc
	err         error // why wrapped is nil
}

// OnNewClient implements kgo.HookNewClient. It takes the dialer from a second client, which never
// connects, and which the caller's hooks do not see.
func (d *retryingDialer) OnNewClient(client *kgo.Client) {
	if d.wrapped != nil { // the caller has copied Client.Opts
		return
	}
	timeout, _ := client.OptValue(kgo.DialTimeout).(time.Duration)
	second, err := kgo.NewClient(append(slices.Clip(d.opts), kgo.DialTimeout(timeout), kgo.DisableClientMetrics())...)
	if err != nil {
		d.err = err
		return
	}
	defer second.Close()
	d.wrapped = second.OptValue(kgo.Dialer).(dialFunc)
}

func (d *retryingDialer) dial(ctx context.Context, network, address string) (net.Conn, error) {
	if d.err != nil {
		return nil, d.err
	}
	conn, err := d.wrapped(ctx, network, address)
	if failed, ok := errors.AsType[*net.OpError](err); ok && failed.Op == "dial" && d.shouldRetry() {
		return nil, temporaryError{err}
	}
	return conn, err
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
