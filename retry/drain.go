package retry

import (
	"bytes"
	"fmt"
	"io"
	"time"
)

// The limits for reading the body of a failed response.
const (
	drainBytes  = 4 << 10
	bufferBytes = 256 << 10
	drainTime   = 100 * time.Millisecond
)

// drainAndClose reads the rest of a body and closes it, so that the connection can be
// reused. If the rest is long or slow, it only closes the body, which also closes the
// connection. It calls cancel, which makes a blocked Read return.
func drainAndClose(body io.ReadCloser, cancel func()) {
	_ = copyAndClose(io.Discard, body, drainBytes, cancel)
}

// bufferAndClose is like drainAndClose, and returns a body with what it has read. If that is not
// all, the body ends with an error.
func bufferAndClose(body io.ReadCloser, cancel func()) io.ReadCloser {
	var data bytes.Buffer
	err := copyAndClose(&data, body, bufferBytes, cancel)
	if err == nil {
		return io.NopCloser(&data)
	}
	err = fmt.Errorf("retry: the body of a failed response was not read within %d KiB and %v: %w", bufferBytes>>10, drainTime, err)
	return io.NopCloser(io.MultiReader(&data, failingReader{err}))
}

func copyAndClose(to io.Writer, body io.ReadCloser, limit int64, cancel func()) error {
	defer cancel()
	defer time.AfterFunc(drainTime, cancel).Stop()
	defer body.Close()
	n, err := io.Copy(to, io.LimitReader(body, limit+1))
	if n > limit {
		return io.ErrShortBuffer
	}
	return err
}

type failingReader struct{ err error }

func (r failingReader) Read([]byte) (int, error) { return 0, r.err }
