package main

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"testing/iotest"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// fixedStream answers each request with the same stream.
type fixedStream struct{ body io.Reader }

func (s fixedStream) RoundTrip(*http.Request) (*http.Response, error) {
	return &http.Response{StatusCode: 200, Header: http.Header{"Content-Type": {"text/event-stream"}}, Body: io.NopCloser(s.body)}, nil
}

func watch(body io.Reader) reply {
	resp, err := eventWatcher{fixedStream{body}, time.Hour}.RoundTrip(&http.Request{})
	if err != nil {
		return reply{err: err}
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	return reply{status: resp.StatusCode, body: string(text), err: err}
}

// goodEvents is a second parser. It returns the events that a client should get, how many of them
// have data, and what has ended them: "done", "error" or "cut".
func goodEvents(input string) (text string, count int, end string) {
	var event string
	var data []string
	for line := range strings.Lines(input) {
		event += line
		content := strings.TrimRight(line, "\r\n")
		if value, ok := strings.CutPrefix(content, "data:"); ok {
			data = append(data, value)
		} else if value, ok := strings.CutPrefix(content, "error:"); ok {
			data = append(data, `{"error":`+value+"}")
		}
		if content != "" || !strings.HasSuffix(line, "\n") {
			continue
		}
		joined := strings.TrimSpace(strings.Join(data, "\n"))
		var object map[string]json.RawMessage
		if json.Unmarshal([]byte(joined), &object) == nil && object["error"] != nil && string(object["error"]) != "null" {
			return text, count, "error"
		}
		if joined != "" {
			count++
		}
		if joined != "" || count >= 2 {
			text += event
		}
		if joined == "[DONE]" {
			return text, count, "done"
		}
		event, data = "", nil
	}
	return text, count, "cut"
}

func FuzzEventWatcher(f *testing.F) {
	good := stream(first, token, usage, "[DONE]")
	for _, input := range []string{
		good, good + good, good[:len(good)-1], good[:70], "",
		strings.ReplaceAll(good, "\n", "\r\n"),
		strings.ReplaceAll(good, "data: ", ": ping\n\nid: 1\ndata:"),
		stream("[DONE]"),
		stream(first, failure, "[DONE]"),
		stream(first, token, failure, "[DONE]"),
		stream(first, `{"error":{"code":400}}`),
		stream(first, `{"error":{"code":200}}`),
		stream(first, `{"error":"text"}`),
		stream(first) + "error: {}\n\n" + stream("[DONE]"),
		stream(first, "{\ndata: \"error\": 1}"),
		stream(first, `{"error":null}`, `{"Error":1,"content":"error"}`, `{"a":{"error":1}}`, "[DONE]"),
		stream(first, strings.Repeat("x", 5000), "[DONE]"),
	} {
		f.Add(input)
	}
	f.Fuzz(func(t *testing.T, input string) {
		if len(input) > maxEvent || strings.Contains(input, `\u00`) { // servers do not escape the letters of "error"
			t.Skip()
		}
		got := watch(strings.NewReader(input))
		switch text, count, end := goodEvents(input); {
		case end == "done":
			require.Equal(t, reply{status: 200, body: text}, got)
		case count >= 2:
			require.Error(t, got.err)
			require.Equal(t, text, got.body)
		case end == "error":
			require.NoError(t, got.err)
			require.GreaterOrEqual(t, got.status, 400)
			require.True(t, json.Valid([]byte(got.body)))
		default:
			require.ErrorIs(t, got.err, io.ErrUnexpectedEOF)
			require.Zero(t, got.status)
		}
		require.Equal(t, got, watch(iotest.OneByteReader(strings.NewReader(input))))
	})
}

func TestCommentsDoNotEndASilence(t *testing.T) {
	inBubble(t, "", func(t *testing.T, n *network) {
		n.start(1, "-backends", n.server(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			events(first, token)(w, r)
			for {
				pause(r, 25*time.Second)
				fmt.Fprint(w, ": ping\n\n")
				w.(http.Flusher).Flush()
			}
		})))
		start := time.Now()
		got := n.post(0, streamed)
		require.Error(t, got.err)
		require.Equal(t, time.Minute, time.Since(start))
		require.Equal(t, 2, strings.Count(got.body, ": ping"))
		require.Contains(t, n.logged(), errSilent.Error())
	})
}

// cancelledRequest waits, and then reports only a cancellation, as some transports do.
type cancelledRequest struct{}

func (cancelledRequest) RoundTrip(r *http.Request) (*http.Response, error) {
	<-r.Context().Done()
	return nil, r.Context().Err()
}

func TestSilenceIsNoCancellation(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, err := eventWatcher{cancelledRequest{}, time.Minute}.RoundTrip(&http.Request{})
		require.Equal(t, errSilent, err)
	})
}

func TestSlowReaderIsNoSilence(t *testing.T) {
	inBubble(t, "", func(t *testing.T, n *network) {
		req, err := http.NewRequestWithContext(t.Context(), http.MethodPost, n.server(events(first, token, "1s", token, "[DONE]")), nil)
		require.NoError(t, err)
		resp, err := eventWatcher{n.transport, time.Minute}.RoundTrip(req)
		require.NoError(t, err)
		defer resp.Body.Close()
		time.Sleep(time.Hour)
		text, err := io.ReadAll(resp.Body)
		require.NoError(t, err)
		require.Equal(t, stream(first, token, token, "[DONE]"), string(text))
	})
}
