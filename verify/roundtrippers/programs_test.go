package roundtrippers

import (
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"net/http"
	"strings"
	"testing"
)

// A program sends the same request several times, one after the other.
type program struct {
	http2    bool
	exchange exchange
	useBody  func(*http.Response) string
	ending   ending
}

// An ending is how the context of a request ends.
type ending string

const (
	byCancel        ending = "cancel"
	byDeadline      ending = "deadline"
	byClientTimeout ending = "Client.Timeout"
)

// forEachProgram runs a subtest for each program with that ending.
func forEachProgram(t *testing.T, e ending, test func(*testing.T, program)) {
	for _, version := range []int{1, 2} {
		for answer, exchange := range exchanges {
			for caller, useBody := range callers {
				t.Run(fmt.Sprintf("HTTP%d/%s/%s/%s", version, answer, caller, e), func(t *testing.T) {
					test(t, program{http2: version == 2, exchange: exchange, useBody: useBody, ending: e})
				})
			}
		}
	}
}

// An exchange is a request and its answer. None is a reason for a retry, which would change the result.
type exchange struct {
	method  string // the default is GET
	upload  string
	rewinds bool // GetBody returns the same reader again
	handler http.HandlerFunc
	// needsVirtualTime is set if the outcome depends on a timeout, or on when a reset arrives.
	needsVirtualTime bool
}

var exchanges = map[string]exchange{
	"short":      {handler: respond(http.StatusOK, "hello")},
	"long":       {handler: respond(http.StatusOK, strings.Repeat("long", 70<<10))}, // more than Close drains
	"no content": {handler: respond(http.StatusNoContent, "")},
	"HEAD":       {method: http.MethodHead, handler: respond(http.StatusOK, "hello")},
	"not found":  {handler: respond(http.StatusNotFound, "no such page")},
	"failed POST": {method: http.MethodPost, upload: "order", handler: func(w http.ResponseWriter, r *http.Request) {
		order, _ := io.ReadAll(r.Body)
		http.Error(w, "cannot take "+string(order), http.StatusServiceUnavailable)
	}},
	"rewound upload": {method: http.MethodPut, upload: "order", rewinds: true, handler: func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprint(w, read(r.Body))
	}},
	"trailer": {handler: func(w http.ResponseWriter, _ *http.Request) {
		beginStream(w)
		w.Header().Set(http.TrailerPrefix+"Checksum", "42")
	}},
	"stalled": {needsVirtualTime: true, handler: func(w http.ResponseWriter, r *http.Request) {
		beginStream(w)
		<-r.Context().Done()
	}},
	"cut off": {needsVirtualTime: true, handler: func(w http.ResponseWriter, _ *http.Request) {
		beginStream(w)
		panic(http.ErrAbortHandler)
	}},
}

func respond(status int, text string) http.HandlerFunc {
	body := []byte(text)
	return func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(status)
		w.Write(body)
	}
}

func beginStream(w http.ResponseWriter) {
	io.WriteString(w, "the beginning")
	http.NewResponseController(w).Flush()
}

// callers use the body of a response, and describe what they have got.
var callers = map[string]func(*http.Response) string{
	"reads and closes": func(resp *http.Response) string {
		got := read(resp.Body)
		err := resp.Body.Close()
		if got.err != nil {
			// After its Timeout, http.Client cancels any round tripper but its own in two ways.
			// Close then returns an error or nil at random.
			return got.String()
		}
		return fmt.Sprint(got, resp.Trailer, err)
	},
	"only reads":  func(resp *http.Response) string { return read(resp.Body).String() },
	"only closes": func(resp *http.Response) string { return fmt.Sprint(resp.Body.Close()) },
	"closes early": func(resp *http.Response) string {
		got := read(io.LimitReader(resp.Body, 2))
		return fmt.Sprint(got, resp.Body.Close())
	},
	"never closes": func(resp *http.Response) string { return read(io.LimitReader(resp.Body, 2)).String() },
	"replaces": func(resp *http.Response) string {
		resp.Body = io.NopCloser(strings.NewReader("our own page"))
		defer resp.Body.Close()
		return read(resp.Body).String()
	},
}

// A content is what a caller has read.
type content struct {
	length   int64
	checksum uint32
	err      error
}

func (c content) String() string {
	return fmt.Sprintf("%d bytes with checksum %x and error %v", c.length, c.checksum, c.err)
}

func read(r io.Reader) content {
	sum := crc32.NewIEEE()
	n, err := io.Copy(io.Discard, io.TeeReader(r, sum))
	if errors.Is(err, context.DeadlineExceeded) {
		err = context.DeadlineExceeded // the text depends on which timer of http.Client fires first
	}
	return content{n, sum.Sum32(), err}
}
