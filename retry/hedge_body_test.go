package retry_test

import (
	"bytes"
	"context"
	"io"
	"net/http"
	"strings"
	"sync"
	"testing"
	"testing/iotest"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/internal/callerror"
)

// A slowReceiver reads the first byte of each body at once, and the rest after a second.
type slowReceiver struct {
	mu       sync.Mutex
	received []string
}

func (s *slowReceiver) RoundTrip(req *http.Request) (*http.Response, error) {
	defer req.Body.Close()
	var content bytes.Buffer
	_, _ = io.CopyN(&content, req.Body, 1)
	time.Sleep(time.Second)
	s.mu.Lock()
	defer s.mu.Unlock()
	_, _ = io.Copy(&content, req.Body)
	s.received = append(s.received, content.String())
	return &http.Response{StatusCode: http.StatusOK, Body: http.NoBody}, nil
}

func TestHedgesShareNoReader(t *testing.T) {
	const limit = 256 << 10
	for name, c := range map[string]struct {
		size, announced, copies int
		inMemory                bool
	}{
		"short":          {size: 10, announced: 10, copies: 2},
		"at the limit":   {size: limit, announced: limit, copies: 2},
		"over the limit": {size: limit + 1, announced: limit + 1, copies: 1},
		"unknown length": {size: 10, copies: 1},
		"in memory":      {size: limit + 1, announced: limit + 1, copies: 2, inMemory: true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				message := "a" + strings.Repeat("b", c.size-1)
				reader := strings.NewReader(message)
				source := &body{Reader: reader}
				req := request(t, "PUT", "")
				req.Body, req.ContentLength = source, int64(c.announced)
				if c.inMemory {
					req.Body = io.NopCloser(reader)
				}
				req.GetBody = func() (io.ReadCloser, error) { reader.Reset(message); return req.Body, nil }
				var s slowReceiver
				resp, err := hedging(&s).RoundTrip(req)
				require.NoError(t, err)
				require.NoError(t, resp.Body.Close())
				time.Sleep(time.Minute)
				s.mu.Lock()
				defer s.mu.Unlock()
				require.Len(t, s.received, c.copies)
				for _, content := range s.received {
					require.True(t, content == message, "a copy has %d of %d bytes", len(content), len(message))
				}
				require.Equal(t, !c.inMemory, source.closed.Load() == 1)
			})
		})
	}
}

func TestHedgeSendsNothingIfTheBodyCannotBeRead(t *testing.T) {
	for name, want := range map[string]error{"fails": errDown, "blocks": context.DeadlineExceeded} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				ctx, cancel := context.WithTimeout(t.Context(), time.Second)
				defer cancel()
				req := request(t, "PUT", "content").WithContext(ctx)
				req.Body, _ = io.Pipe() // only Close ends its Read
				if want == errDown {
					req.Body = io.NopCloser(iotest.ErrReader(errDown))
				}
				_, err := hedging(newServer()).RoundTrip(req)
				require.ErrorIs(t, err, want)
				require.True(t, callerror.IsRejected(err), "the server is not to blame")
			})
		})
	}
}
