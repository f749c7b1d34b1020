package admin

import (
	"crypto/sha256"
	"crypto/subtle"
	"errors"
	"net/http"
	"net/netip"
	"net/url"
	"strings"

	"github.com/parley-go/parley/internal/configtext"
)

// Token returns a function for Config.Authorize that accepts the header "Authorization: Bearer SECRET".
// The command parley sends that header, and the page asks for the secret. Choose a long random one,
// such as that of [crypto/rand.Text]. White space around it is ignored, so the contents of a file will do.
//
// If the secret is empty, Token returns nil, and the handler is read-only. If it is not UTF-8, the
// function refuses each request.
func Token(secret string) func(r *http.Request) (user string, err error) {
	secret = configtext.Trim(secret)
	if secret == "" {
		return nil
	}
	if !configtext.IsUTF8(secret) { // nil would open the status to everyone
		return func(*http.Request) (string, error) {
			return "", errors.New("the token of this node is not UTF-8: save it as UTF-8, and restart the node")
		}
	}
	want := sha256.Sum256([]byte(secret))
	return func(r *http.Request) (string, error) {
		scheme, token, _ := strings.Cut(r.Header.Get("Authorization"), " ")
		if !strings.EqualFold(scheme, "Bearer") {
			return "", errors.New("this request needs a token")
		}
		if got := sha256.Sum256([]byte(strings.TrimSpace(token))); subtle.ConstantTimeCompare(got[:], want[:]) != 1 {
			return "", errors.New("the token is wrong")
		}
		return "token", nil
	}
}

// Loopback is a function for Config.Authorize that accepts every program on the same machine, if it has
// asked for "localhost" or a loopback address. So a web page cannot get in by pointing its own DNS name
// at this machine. Do not use Loopback if a proxy on this machine passes on the requests of others, as
// the sidecar of a service mesh does.
func Loopback(r *http.Request) (user string, err error) {
	remote, err := netip.ParseAddrPort(r.RemoteAddr)
	if err != nil || !remote.Addr().IsLoopback() || r.Header.Get("Forwarded") != "" || r.Header.Get("X-Forwarded-For") != "" {
		return "", errors.New("only programs on the machine of the node may do this")
	}
	host := (&url.URL{Host: r.Host}).Hostname()
	if ip, _ := netip.ParseAddr(host); !ip.IsLoopback() && !strings.EqualFold(host, "localhost") {
		return "", errors.New("use localhost or 127.0.0.1 as the address of the node")
	}
	return "loopback", nil
}
