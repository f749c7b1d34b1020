package roundtrippers

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/transport/sim"
)

// A rewoundBody is a body whose GetBody returns the same reader again, as that of connect-go does.
type rewoundBody struct {
	text   string
	mu     sync.Mutex
	reader strings.Reader
}

func (b *rewoundBody) Read(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.reader.Read(p)
}

func (b *rewoundBody) Close() error { return nil }

func (b *rewoundBody) rewind() (io.ReadCloser, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.reader.Reset(b.text)
	return b, nil
}

// rewindForEachAttempt gives req such a body.
func rewindForEachAttempt(req *http.Request, text string) {
	body := &rewoundBody{text: text, reader: *strings.NewReader(text)}
	req.Body, req.GetBody = body, body.rewind
}

// A slowWriter takes 10 ms for each write, so the transport is in a write when an early answer arrives.
type slowWriter struct{ net.Conn }

func (c slowWriter) Write(p []byte) (int, error) {
	time.Sleep(10 * time.Millisecond)
	return c.Conn.Write(p)
}

// The server refuses the first attempt before it reads it, while the transport still sends the body.
func TestRetrySendsAllOfARewoundBody(t *testing.T) {
	message := strings.Repeat("0123456789", 100_000)
	for _, name := range []string{"retry", "AttemptTimeout", "complete", "all"} {
		t.Run(name, func(t *testing.T) {
			config := sim.Config{Seed: 1, Limit: time.Hour, Faults: sim.Faults{Delay: sim.Constant(time.Millisecond)}}
			sim.Run(t, config, func(w *sim.World) {
				t := w.T()
				listener, err := w.Join("server").Listen("tcp", ":80")
				require.NoError(t, err)
				defer program{exchange: exchange{handler: refuseOnce()}}.serve(listener).Close()
				dial := w.Join("client").DialContext
				s := &stack{address: "server:80", transport: &http.Transport{
					DialContext: func(ctx context.Context, network, address string) (net.Conn, error) {
						conn, err := dial(ctx, network, address)
						return slowWriter{conn}, err
					},
				}}
				for _, add := range clients[name] {
					add(t, s)
				}
				client := &http.Client{Transport: s.transport}
				defer time.Sleep(time.Minute) // for the first attempt
				defer client.CloseIdleConnections()

				req, err := http.NewRequestWithContext(t.Context(), http.MethodPut, "http://server:80", strings.NewReader(message))
				require.NoError(t, err)
				rewindForEachAttempt(req, message)
				resp, err := client.Do(req)
				require.NoError(t, err)
				defer resp.Body.Close()
				received, err := io.ReadAll(resp.Body)
				require.NoError(t, err)
				require.Equal(t, read(strings.NewReader(message)).String(), string(received))
			})
		})
	}
}

// refuseOnce returns a handler that refuses its first request, and describes the bodies of the others.
func refuseOnce() http.HandlerFunc {
	var refused atomic.Bool
	return func(w http.ResponseWriter, r *http.Request) {
		if refused.CompareAndSwap(false, true) {
			control := http.NewResponseController(w)
			control.EnableFullDuplex() // otherwise the server closes the connection, which ends the upload
			w.Header().Set("Content-Length", "5")
			w.WriteHeader(http.StatusServiceUnavailable)
			io.WriteString(w, "later")
			control.Flush()
			io.Copy(io.Discard, r.Body)
			return
		}
		fmt.Fprint(w, read(r.Body))
	}
}
