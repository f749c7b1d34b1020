package grpclb

import (
	"slices"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/parley-go/parley/internal/callerror"
)

// An exchange shows an interceptor how far a call has come. It also works on connections
// without Builder.DialOptions. gRPC fills it in when the call ends.
type exchange struct {
	server          peer.Peer
	header, trailer metadata.MD
}

// observe returns the options with those that fill in e.
func (e *exchange) observe(options []grpc.CallOption) []grpc.CallOption {
	return slices.Concat(options, []grpc.CallOption{grpc.Peer(&e.server), grpc.Header(&e.header), grpc.Trailer(&e.trailer)})
}

func (e *exchange) reachedServer() bool { return e.server.Addr != nil }

// gotResponse relies on the field content-type, with which every response begins.
func (e *exchange) gotResponse() bool { return len(e.header) > 0 || len(e.trailer) > 0 }

// gotOnlyStatus reports whether the server has answered with a status and nothing before it.
func (e *exchange) gotOnlyStatus() bool { return len(e.header) == 0 && len(e.trailer) > 0 }

// errorToReport converts the error of a unary call.
func (e *exchange) errorToReport(request any, err error) error {
	if !e.reachedServer() {
		return unsentErrorToReport(err)
	}
	if status.Code(err) == codes.Internal && !e.gotResponse() && !isValidMessage(request) {
		return callerror.Reject(err) // with a valid request, the server has reset the stream
	}
	return errorToReport(err)
}

func isValidMessage(request any) bool {
	message, ok := request.(proto.Message)
	if !ok {
		return false
	}
	_, err := proto.Marshal(message)
	return err == nil
}
