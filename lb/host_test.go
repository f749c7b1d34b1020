package lb_test

import (
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/internal/callerror"
	"github.com/parley-go/parley/lb"
	"github.com/parley-go/parley/retry"
)

// redirectTo answers the path /old with a redirect, and records the address and the Host header of other requests.
func redirectTo(location string, reached *[]string) http.RoundTripper {
	return roundTripFunc(func(r *http.Request) (*http.Response, error) {
		resp := response(http.StatusOK, http.NoBody)
		if r.URL.Path == "/old" {
			resp.StatusCode, resp.Header = http.StatusTemporaryRedirect, http.Header{"Location": {location}}
		} else {
			*reached = append(*reached, r.URL.Host+" "+r.Host)
		}
		return resp, nil
	})
}

func TestRoundTripperServesOneHost(t *testing.T) {
	for _, c := range []struct {
		host, url string
		served    bool
	}{
		{"orders.test", "http://orders.test/", true},
		{"orders.test", "http://ORDERS.test:80/", true},
		{"Orders.test:80", "https://orders.test:443/", true},
		{"orders.test:8080", "http://orders.test:8080/", true},
		{"[fd00::80]", "http://[FD00::80]:80/", true},
		{"orders.test", "http:///", true},
		{"", "http:///", true},
		{"", "http://orders.test/", false},
		{"orders.test", "https://login.test/token", false},
		{"orders.test", "http://eu.orders.test/", false},
		{"orders.test", "http://orders.test:8080/", false},
		{"orders.test:8080", "http://orders.test/", false},
		{"[fd00::80]", "http://[fd00::443]/", false},
		{"orders.test", "http://b0/", false},
	} {
		t.Run(c.host+" "+c.url, func(t *testing.T) {
			var reached []string
			body := &closeRecorder{Reader: strings.NewReader("secret")}
			req, err := http.NewRequestWithContext(t.Context(), http.MethodPut, c.url, body)
			require.NoError(t, err)
			req.Host = c.host // only the URL counts
			b := newBalancer(t, lb.Config{}, backends(1)...)
			policy := retry.Policy{Retryable: func(err error) bool { t.Errorf("a retry after %v", err); return false }}
			resp, err := retry.RoundTripper(policy, lb.RoundTripper(b, c.host, redirectTo("", &reached))).RoundTrip(req)
			if c.served {
				require.NoError(t, err)
				require.NoError(t, resp.Body.Close())
				require.Equal(t, []string{"b0 " + c.host}, reached)
				return
			}
			require.ErrorIs(t, err, lb.ErrOtherHost)
			require.ErrorContains(t, err, req.URL.Host)
			require.True(t, callerror.IsRejected(err), "a breaker must not count it")
			require.Empty(t, reached)
			require.NotZero(t, body.closed)
		})
	}
}

func TestRedirectGoesWhereItWasMeantToGo(t *testing.T) {
	for location, want := range map[string]string{
		"/new":                     "first:80 public.test",
		"https://ORDERS.test/":     "first:80 ORDERS.test",
		"https://public.test/":     "first:80 public.test",
		"http://leader:80/":        "leader:80 leader:80",
		"http://LEADER/":           "leader:80 LEADER",
		"https://leader/":          "leader:443 leader",
		"http://[fd00::1]:8080/":   "[fd00::1]:8080 [fd00::1]:8080",
		"http://leader:8080/":      "",
		"http://files.test/?sig=1": "",
	} {
		t.Run(location, func(t *testing.T) {
			all := []lb.Backend{{Name: "first:80"}}
			for _, name := range []string{"leader:80", "leader:443", "[fd00::1]:8080"} {
				all = append(all, lb.Backend{Name: name, Priority: 1})
			}
			var reached []string
			balanced := lb.RoundTripper(newBalancer(t, lb.Config{}, all...), "orders.test", redirectTo(location, &reached))
			req, err := http.NewRequestWithContext(t.Context(), http.MethodPost, "http://orders.test/old", strings.NewReader("order"))
			require.NoError(t, err)
			req.Host = "public.test"
			resp, err := (&http.Client{Transport: lb.AvoidTried(retry.RoundTripper(retry.Policy{}, balanced))}).Do(req)
			if want == "" {
				require.ErrorIs(t, err, lb.ErrOtherHost)
				require.Empty(t, reached)
				return
			}
			require.NoError(t, err)
			require.NoError(t, resp.Body.Close())
			require.Equal(t, []string{want}, reached)
		})
	}
}

func TestRedirectIsBalancedIfTheServiceHasTheNameOfABackend(t *testing.T) {
	var reached []string
	next := roundTripFunc(func(r *http.Request) (*http.Response, error) {
		if r.URL.Host == "b0" {
			return nil, &net.OpError{Op: "dial", Err: errService}
		}
		return redirectTo("/new", &reached).RoundTrip(r)
	})
	resp, err := (&http.Client{Transport: lb.RoundTripper(newBalancer(t, lb.Config{}, backends(2)...), "b0", next)}).Get("http://b0/old")
	require.NoError(t, err)
	require.NoError(t, resp.Body.Close())
	require.Equal(t, []string{"b1 b0"}, reached)
}

func TestReverseProxyPassesOnAnyHostHeader(t *testing.T) {
	var reached []string
	proxy := &httputil.ReverseProxy{
		Rewrite:   func(r *httputil.ProxyRequest) { r.Out.URL.Scheme = "http" },
		Transport: lb.RoundTripper(newBalancer(t, lb.Config{}, backends(1)...), "orders.test", redirectTo("", &reached)),
	}
	req := httptest.NewRequest(http.MethodGet, "/", nil)
	req.Host = "shop.test"
	proxy.ServeHTTP(httptest.NewRecorder(), req)
	require.Equal(t, []string{"b0 shop.test"}, reached)
}

func TestMisdirectedRequestIsAFailureOfTheBackend(t *testing.T) {
	var failures []error
	b := newBalancer(t, lb.Config{Failed: func(err error) bool { failures = append(failures, err); return true }}, backends(1)...)
	for _, code := range []int{http.StatusNotFound, http.StatusMisdirectedRequest} {
		next := roundTripFunc(func(*http.Request) (*http.Response, error) { return response(code, http.NoBody), nil })
		require.NoError(t, sendPost(t.Context(), lb.RoundTripper(b, "service.test", next)))
	}
	require.Equal(t, []error{&lb.StatusError{Code: http.StatusMisdirectedRequest}}, failures)
}
