package grpclb

import (
	"context"
	"sync/atomic"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/parley-go/parley/internal/callerror"
)

// A watchedStream follows what the caller does with a stream, to tell the caller's errors
// from those of the server.
type watchedStream struct {
	grpc.ClientStream
	desc     *grpc.StreamDesc
	onAnswer func() // called for the first message of the server; may be nil

	sending  atomic.Bool // SendMsg is running
	sentAll  atomic.Bool // the caller sends no more messages
	answered atomic.Bool
}

func (s *watchedStream) SendMsg(m any) error {
	s.sending.Store(true)
	defer s.sending.Store(false)
	err := s.ClientStream.SendMsg(m)
	if err != nil {
		s.sentAll.Store(true)
	}
	return err
}

func (s *watchedStream) CloseSend() error {
	s.sentAll.Store(true)
	return s.ClientStream.CloseSend()
}

func (s *watchedStream) RecvMsg(m any) error {
	err := s.ClientStream.RecvMsg(m)
	if err == nil && !s.answered.Swap(true) && s.onAnswer != nil {
		s.onAnswer()
	}
	return err
}

// errorToReport converts the error that ends the stream. It must be called as the stream
// ends, which is inside SendMsg if a message cannot be encoded. hasStatus says whether the
// server is known to have sent a status.
func (s *watchedStream) errorToReport(err error, hasStatus bool) error {
	if isCodecError(err) && s.sending.Load() && !hasStatus {
		return callerror.Reject(err)
	}
	if status.Code(err) == codes.DeadlineExceeded {
		if s.answered.Load() {
			return nil // the deadline only limits how long the caller listens
		}
		if isUpload := s.desc.ClientStreams && !s.desc.ServerStreams; isUpload && !s.sending.Load() && !s.sentAll.Load() {
			return callerror.Reject(err) // the server was waiting for the caller
		}
	}
	return errorToReport(err)
}

type streamKey struct{}

// watchStream is an interceptor that lets the picker find a watchedStream in the context.
func watchStream(ctx context.Context, desc *grpc.StreamDesc, conn *grpc.ClientConn, method string, open grpc.Streamer, options ...grpc.CallOption) (_ grpc.ClientStream, err error) {
	s := &watchedStream{desc: desc}
	s.ClientStream, err = open(context.WithValue(ctx, streamKey{}, s), desc, conn, method, options...)
	if err != nil {
		return nil, err
	}
	return s, nil
}
