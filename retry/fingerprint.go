package retry

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"io"
	"mime"
	"mime/multipart"
	"net/http"
	"net/textproto"
	"slices"
	"strings"
)

// A fingerprint has the hashes by which a Deduplicator recognizes a repeated request. They
// are stored, so a change to any of them needs a new recordVersion.
type fingerprint struct {
	Request []byte // method, URL, Content-Type and the bytes of the body
	Form    []byte `json:",omitempty"` // method, URL and the fields of a form; nil without a form
	Client  []byte `json:",omitempty"` // the credentials that a client needs to get the response; nil with Scope
	Session []byte `json:",omitempty"` // those that it needs to get the cookies too; nil if Client has all

	beforeLogin []byte // Client without the login cookies, which the first response may have set; is not stored
}

// newFingerprint returns the fingerprint of a request, without Client and Session.
func newFingerprint(r *http.Request, body []byte) (fingerprint, error) {
	method, url := []byte(r.Method), []byte(r.URL.RequestURI())
	f := fingerprint{Request: hash(method, url, []byte(r.Header.Get("Content-Type")), body)}
	fields, err := formOf(r, body)
	if len(fields) > 0 {
		f.Form = hash(method, url, fields.hash())
	}
	return f, err
}

func (f fingerprint) sameRequest(other fingerprint) bool {
	if f.Form != nil && other.Form != nil {
		return bytes.Equal(f.Form, other.Form)
	}
	return bytes.Equal(f.Request, other.Request)
}

// belongsTo reports whether the client of a later request may get the response to f.
func (f fingerprint) belongsTo(later fingerprint) bool {
	return f.Client == nil || bytes.Equal(f.Client, later.Client) || bytes.Equal(f.Client, later.beforeLogin)
}

// sameSession reports whether the client of a later request may get the cookies of the response to f.
func (f fingerprint) sameSession(later fingerprint) bool {
	return f.Session == nil || bytes.Equal(f.Session, later.Session)
}

// setCredentials sets Client and Session as the default of DeduplicateConfig.Scope says. They
// include the idempotency key, so that the store does not reveal who sent which requests.
func (f *fingerprint) setCredentials(r *http.Request, key string) {
	if r.Header.Get("Authorization") == "" {
		f.Client = hashCredentials(r, key)
		return
	}
	var user form
	for name, values := range r.Header {
		if namesUser(name) {
			user.addValues(name, values)
		}
	}
	f.beforeLogin = hash([]byte(key), user.hash())
	user.addValues("Cookie", slices.DeleteFunc(sortedCookies(r), func(cookie string) bool { return !isLoginCookie(cookie) }))
	f.Client, f.Session = hash([]byte(key), user.hash()), hashCredentials(r, key)
}

func hasCredentials(r *http.Request) bool {
	for name := range r.Header {
		if isCredential(name) {
			return true
		}
	}
	return r.TLS != nil && len(r.TLS.PeerCertificates) > 0
}

func hashCredentials(r *http.Request, key string) []byte {
	var credentials form
	for name, values := range r.Header {
		if name == "Cookie" {
			values = sortedCookies(r)
		}
		if isCredential(name) {
			credentials.addValues(name, values)
		}
	}
	var certificate []byte
	if r.TLS != nil && len(r.TLS.PeerCertificates) > 0 {
		certificate = r.TLS.PeerCertificates[0].Raw
	}
	return hash([]byte(key), certificate, credentials.hash())
}

// sortedCookies returns the cookies as name=value. Clients may reorder them, and split them over
// several fields.
func sortedCookies(r *http.Request) []string {
	cookies := strings.Split(strings.ReplaceAll(strings.Join(r.Header["Cookie"], ";"), "; ", ";"), ";")
	slices.Sort(cookies)
	return cookies
}

// isLoginCookie leaves out the cookies of load balancers, of statistics and against forgery, which
// change between the attempts of one user.
func isLoginCookie(cookie string) bool {
	name, _, _ := strings.Cut(cookie, "=")
	name = strings.ToLower(name)
	statistics := []string{"_hj", "_pk_", "_uet", "__stripe_", "ai_", "ajs_", "mp_"}
	if hasWord(name, "csrf", "xsrf") || slices.ContainsFunc(statistics, func(prefix string) bool { return strings.HasPrefix(name, prefix) }) {
		return false
	}
	parts := strings.FieldsFunc(name, func(r rune) bool { return strings.ContainsRune("._- ", r) })
	return name == "id" || slices.Contains(parts, "sid") || slices.Contains(parts, "uid") || namesUser(name) ||
		hasWord(name, ".aspnet", "auth", "jwt", "logged", "login", "remember", "sess", "token")
}

func namesUser(name string) bool {
	return hasWord(name, "account", "api-key", "apikey", "client-id", "consumer", "customer", "email", "identity", "principal", "session", "tenant", "user")
}

func isCredential(name string) bool {
	return namesUser(name) || hasWord(name, "auth", "cert", "cookie", "jwt", "key", "secret", "token")
}

// hasWord reports whether the name of a header field contains one of the words. It ignores
// the fields that are known to say nothing about the user.
func hasWord(name string, words ...string) bool {
	if name == KeyHeader || name == otherKeyHeader || name == "Sec-Fetch-User" || strings.HasSuffix(name, "User-Agent") {
		return false
	}
	name = strings.ToLower(name)
	return slices.ContainsFunc(words, func(word string) bool { return strings.Contains(name, word) })
}

// A form has the fields of a form. Their order counts only among fields of the same name.
type form []formField

type formField struct {
	name string
	hash []byte
}

// formOf returns the fields of a form whose bytes do not identify it: a multipart form has
// a random boundary, and the bytes of a form are gone if an outer handler has parsed it.
func formOf(r *http.Request, body []byte) (form, error) {
	fields := parseMultipart(r.Header.Get("Content-Type"), body)
	if fields != nil || len(bytes.TrimSpace(body)) > 0 {
		return fields, nil
	}
	for name, values := range r.PostForm { // includes those of r.MultipartForm
		fields.addValues(name, values)
	}
	if r.MultipartForm == nil {
		return fields, nil
	}
	for name, files := range r.MultipartForm.File {
		for _, file := range files {
			content, err := file.Open()
			if err != nil {
				return nil, err
			}
			if err := errors.Join(fields.addPart(name, file.Header, content), content.Close()); err != nil {
				return nil, err
			}
		}
	}
	return fields, nil
}

// parseMultipart returns nil unless body is a valid multipart form.
func parseMultipart(contentType string, body []byte) (fields form) {
	mediaType, parameters, err := mime.ParseMediaType(contentType)
	if err != nil || mediaType != "multipart/form-data" {
		return nil
	}
	parts := multipart.NewReader(bytes.NewReader(body), parameters["boundary"])
	const maxParts = 1000 // as in net/http
	for range maxParts + 1 {
		part, err := parts.NextPart()
		if err == io.EOF {
			return fields
		}
		if err != nil || fields.addPart(part.FormName(), part.Header, part) != nil {
			break
		}
	}
	return nil
}

func (f *form) addValues(name string, values []string) {
	for _, value := range values {
		*f = append(*f, formField{name, hash([]byte(value))})
	}
}

func (f *form) addPart(name string, header textproto.MIMEHeader, content io.Reader) error {
	var headerFields form
	for name, values := range header {
		headerFields.addValues(name, values)
	}
	h := sha256.New()
	_, err := io.CopyBuffer(h, content, make([]byte, 4<<10))
	*f = append(*f, formField{name, hash(headerFields.hash(), h.Sum(nil))})
	return err
}

func (f *form) hash() []byte {
	slices.SortStableFunc(*f, func(a, b formField) int { return cmp.Compare(a.name, b.name) })
	var parts [][]byte
	for _, field := range *f {
		parts = append(parts, []byte(field.name), field.hash)
	}
	return hash(parts...)
}

// hash returns a hash of all parts. It includes their lengths, so that the same bytes
// split in another way have another hash.
func hash(parts ...[]byte) []byte {
	h := sha256.New()
	for _, part := range parts {
		_, _ = h.Write(binary.BigEndian.AppendUint64(nil, uint64(len(part))))
		_, _ = h.Write(part)
	}
	return h.Sum(nil)
}
