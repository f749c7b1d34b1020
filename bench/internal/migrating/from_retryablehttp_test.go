package migrating

import (
	"cmp"
	"context"
	"errors"
	"io"
	"math"
	"net/http"
	"os"
	"testing"
	"time"

	"github.com/hashicorp/go-retryablehttp"

	"github.com/parley-go/parley/retry"
)

var fromRetryablehttp = []translation{
	exchange{}.translate("503", nil),
	exchange{status: 429}.translate("429", nil),
	exchange{status: 404}.translate("404", nil),
	exchange{status: 507}.translate("507", notRetried("only 502, 503 and 504 are retried")),
	exchange{method: http.MethodPost}.translate("POST", notRetried("A `POST` or `PATCH`")),
	exchange{method: http.MethodPatch}.translate("PATCH", notRetried("A `POST` or `PATCH`")),
	exchange{method: http.MethodPut}.translate("a file", nil),
	exchange{method: http.MethodPut, noGetBody: true}.translate("a file without GetBody", notRetried("only with `Request.GetBody`")),
	exchange{retryAfter: "2"}.translate("a short Retry-After", differences{
		shortOutage:   {"more time", "The backoff is added to a `Retry-After`"},
		lastingOutage: {"more time", "The backoff is added to a `Retry-After`"},
	}),
	exchange{retryAfter: "600"}.translate("a long Retry-After", notRetried("One above `MaxRetryAfter`")),
	exchange{noBackoff: true}.translate("default waits", differences{
		shortOutage:   {"more errors, less time", "twenty times shorter"},
		lastingOutage: {"less time", "twenty times shorter"},
	}),
	exchange{noStatusCheck: true}.translate("no check of the status", differences{
		lastingOutage: {"fewer errors, more false successes", "you get the response and a nil error"},
	}),
}

func notRetried(sentence string) differences {
	return differences{
		shortOutage:   {"more errors, less time", sentence},
		lastingOutage: {"fewer attempts, less time", sentence},
	}
}

// An exchange describes a request, and the response that it gets in an outage.
type exchange struct {
	method     string // GET by default; a PUT uploads a file
	status     int    // 503 by default
	retryAfter string

	// Each of these leaves out a row of the page.
	noGetBody, noBackoff, noStatusCheck bool
}

const path = "page_test.go" // the file to upload

func (e exchange) translate(name string, named differences) translation {
	return translation{name: name, peer: e.peer, parley: e.parley, random: true, differences: named}
}

func (e exchange) peer(_ *testing.T, s *service) client {
	retrying := retryablehttp.NewClient()
	retrying.Logger = nil
	retrying.HTTPClient.Transport = server{e, s}
	c := retrying.StandardClient()
	return func(ctx context.Context) error {
		req := e.request(ctx)
		defer req.Body.Close()
		_, err := c.Do(req)
		return err
	}
}

func (e exchange) parley(_ *testing.T, s *service) client {
	policy := retry.Policy{Attempts: 5, Backoff: retry.Exponential{Initial: 1500 * time.Millisecond, Max: 40 * time.Second, Jitter: retry.EqualJitter}}
	if e.noBackoff {
		policy.Backoff = nil
	}
	next := server{e, s}
	c := &http.Client{Transport: retry.RoundTripper(policy, next)}
	return func(ctx context.Context) error {
		req := e.request(ctx)
		if file, ok := req.Body.(*os.File); ok && !e.noGetBody {
			defer file.Close()
			req.Body = io.NopCloser(file)
			req.ContentLength = must(file.Stat()).Size()
			req.GetBody = func() (io.ReadCloser, error) {
				return io.NopCloser(io.NewSectionReader(file, 0, math.MaxInt64)), nil
			}
		}
		resp, err := c.Do(req)
		if e.noStatusCheck {
			return err
		}
		if err != nil || resp.StatusCode >= 500 || resp.StatusCode == 429 {
			return cmp.Or(err, errDown)
		}
		return nil
	}
}

func (e exchange) request(ctx context.Context) *http.Request {
	var body io.Reader = http.NoBody
	if e.method == http.MethodPut {
		body = must(os.Open(path))
	}
	return must(http.NewRequestWithContext(ctx, e.method, "http://127.0.0.1/", body))
}

// A server answers without a network. Its responses have no body, so callers need not close them.
type server struct {
	exchange
	service *service
}

func (s server) RoundTrip(r *http.Request) (*http.Response, error) {
	defer r.Body.Close()
	if err := r.Context().Err(); err != nil {
		return nil, err // as http.Transport does
	}
	if size := must(io.Copy(io.Discard, r.Body)); size == 0 && r.Method == http.MethodPut {
		return nil, errors.New("the upload is empty")
	}
	response := &http.Response{StatusCode: http.StatusOK, Header: http.Header{}, Body: http.NoBody}
	switch err := s.service.call(r.Context()); {
	case errors.Is(err, errDown):
		response.StatusCode = cmp.Or(s.status, http.StatusServiceUnavailable)
		response.Header.Set("Retry-After", s.retryAfter)
	case err != nil:
		return nil, err
	}
	return response, nil
}
