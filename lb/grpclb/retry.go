package grpclb

import (
	"context"
	"errors"
	"strconv"
	"strings"
	"time"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
	"google.golang.org/protobuf/types/descriptorpb"

	"github.com/parley-go/parley/internal/callerror"
	"github.com/parley-go/parley/lb"
	"github.com/parley-go/parley/retry"
)

// RetryUnary returns an interceptor that repeats failed calls, each time on another server.
//
// It repeats a call if it did not reach a server, or if safe returns true for the method, which has
// the form "/shop.Orders/Get". Pass nil to use IsIdempotent. By default, a call is repeated after
// the codes Unavailable, ResourceExhausted and DeadlineExceeded; Policy.Retryable changes that. If
// the server says how long to wait, in a RetryInfo or with grpc-retry-pushback-ms, the
// client tries the other servers first, and otherwise waits.
//
// gRPC also uses ResourceExhausted for a message over the client's size limits. So by default
// this code is repeated only if the server has sent it without a header, or with a wait.
//
// The error has the status of the last attempt, or the code of ctx if that has ended.
// Repeated calls have the metadata grpc-previous-rpc-attempts. grpc.OnFinish is called once.
//
// Do not use a retryPolicy in the service config at the same time, because the attempts multiply.
func RetryUnary(policy retry.Policy, safe func(method string) bool) grpc.UnaryClientInterceptor {
	byDefault := policy.Retryable == nil
	if byDefault {
		policy.Retryable = isRetryable
	}
	if safe == nil {
		safe = IsIdempotent
	}
	return func(ctx context.Context, method string, request, reply any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker, options ...grpc.CallOption) error {
		options, onFinish := splitOnFinish(options)
		sent := 0
		err := retry.Run(lb.WithTried(ctx), policy, func(ctx context.Context) error {
			var e exchange
			err := invoke(withPreviousAttempts(ctx, sent), method, request, reply, conn, e.observe(options)...)
			switch {
			case err == nil:
				return nil
			case !e.reachedServer():
				return &notSentError{err}
			case !safe(method):
				return retry.Permanent(err)
			}
			sent++
			if wait, ok := pushback(err, e.trailer); ok && wait < 0 {
				return retry.Permanent(err)
			} else if ok {
				return retry.After(callerror.BackendWait(err), wait)
			}
			if byDefault && status.Code(err) == codes.ResourceExhausted && !e.gotOnlyStatus() {
				return retry.Permanent(err)
			}
			return err
		})
		if ended := ctx.Err(); ended != nil && errors.Is(err, ended) {
			err = &statusError{err, status.New(status.FromContextError(ended).Code(), err.Error())}
		}
		err = withStatus(err, codes.Unknown)
		for _, f := range onFinish {
			f(err)
		}
		return err
	}
}

// splitOnFinish separates the functions of grpc.OnFinish from the other options.
func splitOnFinish(options []grpc.CallOption) (others []grpc.CallOption, onFinish []func(error)) {
	for _, option := range options {
		if o, ok := option.(grpc.OnFinishCallOption); ok {
			onFinish = append(onFinish, o.OnFinish)
		} else {
			others = append(others, option)
		}
	}
	return others, onFinish
}

func withPreviousAttempts(ctx context.Context, attempts int) context.Context {
	if attempts == 0 {
		return ctx
	}
	return metadata.AppendToOutgoingContext(ctx, "grpc-previous-rpc-attempts", strconv.Itoa(attempts))
}

// IsIdempotent reports whether the .proto file says that calling a method twice does no harm:
//
//	rpc Get(GetRequest) returns (Order) { option idempotency_level = NO_SIDE_EFFECTS; }
func IsIdempotent(method string) bool {
	name := strings.ReplaceAll(strings.TrimPrefix(method, "/"), "/", ".")
	descriptor, err := protoregistry.GlobalFiles.FindDescriptorByName(protoreflect.FullName(name))
	if err != nil {
		return false
	}
	options, _ := descriptor.Options().(*descriptorpb.MethodOptions)
	return options.GetIdempotencyLevel() != descriptorpb.MethodOptions_IDEMPOTENCY_UNKNOWN
}

func isRetryable(err error) bool {
	switch status.Code(err) {
	case codes.Unavailable, codes.ResourceExhausted, codes.DeadlineExceeded:
		return true
	}
	return false
}

// pushback returns how long the server asks the client to wait. A negative wait forbids
// another attempt.
func pushback(err error, trailer metadata.MD) (wait time.Duration, ok bool) {
	if values := trailer.Get("grpc-retry-pushback-ms"); len(values) > 0 {
		milliseconds, invalid := strconv.ParseUint(values[0], 10, 32)
		if invalid != nil {
			return -1, true
		}
		return time.Duration(milliseconds) * time.Millisecond, true
	}
	for _, detail := range status.Convert(err).Details() {
		if info, ok := detail.(*errdetails.RetryInfo); ok {
			return max(0, info.GetRetryDelay().AsDuration()), true
		}
	}
	return 0, false
}

// A notSentError is the error of a call that did not reach a server.
type notSentError struct{ err error }

func (e *notSentError) Error() string              { return e.err.Error() }
func (e *notSentError) NotSent() bool              { return true }
func (e *notSentError) GRPCStatus() *status.Status { return status.Convert(e.err) }
func (e *notSentError) Unwrap() error              { return e.err }
