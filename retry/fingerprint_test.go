package retry_test

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"mime/multipart"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/retry"
)

func TestClientNeverGetsTheResponseOfAnother(t *testing.T) {
	for _, field := range []string{"Cookie", "X-Api-Key", "Apikey", "X-Auth-Token", "Proxy-Authorization", "X-Forwarded-User", "X-Amzn-Oidc-Identity", "X-Ms-Client-Principal-Id", "Subject"} {
		s := &shop{serve: func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set("Set-Cookie", r.Header.Get(field))
			fmt.Fprint(w, r.Header.Get(field))
		}}
		d := deduplicate(t, s, retry.DeduplicateConfig{})
		withCertificate := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			r.TLS = &tls.ConnectionState{PeerCertificates: []*x509.Certificate{{Raw: []byte(r.Header.Get("Subject"))}}}
			d.ServeHTTP(w, r)
		})
		post(t.Context(), withCertificate, "k", "tea", field+": id=alice")
		for _, other := range []string{field + ": id=bob", "Accept: anonymous"} {
			w := post(t.Context(), withCertificate, "k", "tea", other)
			require.Equal(t, http.StatusUnprocessableEntity, w.Code, field)
			require.NotContains(t, fmt.Sprint(w.Header(), w.Body), "alice", field)
		}
		require.Equal(t, "id=alice", post(t.Context(), withCertificate, "k", "tea", field+": id=alice").Body.String())
		require.Equal(t, int64(1), s.orders.Load(), field)
	}
}

func TestSameClientIsRecognized(t *testing.T) {
	for name, test := range map[string]struct {
		scope         func(*http.Request) string
		first, second []string
	}{
		"fields of the attempt": {nil, []string{"X-Request-Id: 1", "User-Agent: a"}, []string{"X-Request-Id: 2", "Traceparent: 3"}},
		"order of cookies":      {nil, []string{"Cookie: a=1; b=2"}, []string{"Cookie: b=2", "Cookie: a=1"}},
		"Authorization decides": {nil, []string{"Authorization: a", "Cookie: a=1"}, []string{"Authorization: a", "Cookie: a=2"}},
		"a session has begun":   {nil, []string{"Authorization: a"}, []string{"Authorization: a", "Cookie: JSESSIONID=1"}},
		"Scope decides":         {func(*http.Request) string { return "" }, []string{"Cookie: a=1"}, []string{"Cookie: a=2"}},
	} {
		d := deduplicate(t, &shop{}, retry.DeduplicateConfig{Scope: test.scope})
		post(t.Context(), d, "k", "tea", test.first...)
		require.Equal(t, "order 1: tea", post(t.Context(), d, "k", "tea", test.second...).Body.String(), name)
	}
}

func TestAnswerWithoutWorkDoesNotUseUpTheKey(t *testing.T) {
	for _, status := range []int{307, 308, 401} {
		s := &shop{serve: http.RedirectHandler("https://shop.test/orders", status).ServeHTTP}
		d := deduplicate(t, s, retry.DeduplicateConfig{})
		require.Equal(t, status, post(t.Context(), d, "k", "tea").Code)
		s.serve = nil
		require.Equal(t, http.StatusCreated, post(t.Context(), d, "k", "tea", "Cookie: session=new").Code, status)
	}
}

func TestRequestFollowsRedirectsWithItsKey(t *testing.T) {
	mux := http.NewServeMux()
	mux.Handle("/v1", http.RedirectHandler("/v2", http.StatusPermanentRedirect))
	mux.Handle("/v2", http.RedirectHandler("/orders", http.StatusTemporaryRedirect))
	mux.Handle("/orders", &shop{})
	d := deduplicate(t, mux, retry.DeduplicateConfig{})
	for range 2 { // a retry begins with the first URL again
		require.Equal(t, 308, post(t.Context(), d, "k", "tea", "POST /v1").Code)
		require.Equal(t, 307, post(t.Context(), d, "k", "tea", "POST /v2").Code)
		require.Equal(t, "order 1: tea", post(t.Context(), d, "k", "tea").Body.String())
	}
	require.Equal(t, 422, post(t.Context(), d, "k", "coffee", "POST /v1").Code)
}

func TestFormsAreComparedByTheirFields(t *testing.T) {
	for name, send := range map[string]func(h http.Handler, amount, note string) *httptest.ResponseRecorder{
		"urlencoded": func(h http.Handler, amount, note string) *httptest.ResponseRecorder {
			return post(t.Context(), h, "k", "amount="+amount+"&note="+note, "Content-Type: application/x-www-form-urlencoded")
		},
		"multipart": func(h http.Handler, amount, note string) *httptest.ResponseRecorder {
			var body strings.Builder
			form := multipart.NewWriter(&body) // has a new boundary each time
			require.NoError(t, form.WriteField("amount", amount))
			file, err := form.CreateFormFile("note", "note.txt")
			require.NoError(t, err)
			fmt.Fprint(file, note)
			require.NoError(t, form.Close())
			return post(t.Context(), h, "k", body.String(), "Content-Type: "+form.FormDataContentType())
		},
	} {
		for _, parsed := range []bool{false, true} {
			s := &shop{}
			d := deduplicate(t, s, retry.DeduplicateConfig{})
			h := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				if parsed {
					r.PostFormValue("csrf")
				}
				d.ServeHTTP(w, r)
			})
			got := []int{send(h, "5", "a").Code, send(h, "5", "a").Code, send(h, "500", "a").Code, send(h, "5", "b").Code}
			require.Equal(t, []int{201, 201, 422, 422}, got, "%s, parsed: %v", name, parsed)
			require.Equal(t, int64(1), s.orders.Load())
		}
	}
}

func TestUsersBehindOneAuthorization(t *testing.T) {
	const gateway = "Authorization: Basic gateway"
	s := &shop{serve: func(w http.ResponseWriter, _ *http.Request) { w.Header().Set("Set-Cookie", "session=renewed") }}
	d := deduplicate(t, s, retry.DeduplicateConfig{})

	logins := []string{
		"X-Forwarded-User: ", "X-Api-Key: ", "X-Session-Id: ", "Cookie: session=", "Cookie: theme=dark; PHPSESSID=",
		"Cookie: connect.sid=", "Cookie: _game_session=", "Cookie: __Host-auth_token=", "Cookie: uid=", "Cookie: .AspNetCore.Cookies=",
	}
	for i, login := range logins {
		key := fmt.Sprint("key", i)
		post(t.Context(), d, key, "tea", gateway, login+"alice")
		require.Equal(t, 422, post(t.Context(), d, key, "tea", gateway, login+"bob").Code, login)
		require.Equal(t, 422, post(t.Context(), d, key, "tea", gateway).Code, login)
		require.NotEmpty(t, post(t.Context(), d, key, "tea", gateway, login+"alice").Header()["Set-Cookie"], login)
	}

	post(t.Context(), d, "k", "tea", gateway, "Cookie: session=alice; AWSALB=1; XSRF-TOKEN=1")
	again := post(t.Context(), d, "k", "tea", gateway, "Cookie: _ga=1; sidebar=open; uuid=1; _uetsid=1; ai_session=1; XSRF-TOKEN=2; AWSALB=2", "Cookie: session=alice")
	require.Equal(t, 200, again.Code)
	require.Empty(t, again.Header()["Set-Cookie"])
	require.Equal(t, int64(len(logins)+1), s.orders.Load())
}
