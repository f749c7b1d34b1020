package main

import (
	"context"
	"crypto/rand"
	_ "embed"
	"errors"
	"net/http"
	"time"

	"github.com/parley-go/parley/breaker"
	"github.com/parley-go/parley/raft/table"
)

const cookieName = "session"

var errNoSession = refuse(http.StatusUnauthorized, "you have no session, or it has ended: sign in")

//go:embed page.html
var livePage []byte

func servePage(w http.ResponseWriter, _ *http.Request) {
	w.Header().Set("Content-Type", "text/html; charset=utf-8")
	_, _ = w.Write(livePage) // fails if the client is gone
}

// A Session lets a browser watch the deployments of a tenant. It allows no change, so another site
// gains nothing by making the browser send its cookie.
type Session struct {
	Tenant  string    `json:"tenant"`
	KeyHash string    `json:"keyHash"` // of the API key that has opened it
	Expires time.Time `json:"expires"` // the TTL only frees the memory, and an outage can delay it
}

// signIn trades an API key for a cookie, and returns the end of the session.
func (s *service) signIn(r request) (time.Time, error) {
	count, err := s.sessionsByTenant.Is(r.tenant).Count(r.Context())
	if err != nil {
		return time.Time{}, err
	}
	if count >= maxSessions {
		return time.Time{}, refuse(http.StatusTooManyRequests, "a tenant can sign in at most %d times in %v", maxSessions, sessionTTL)
	}
	secret := rand.Text()
	session := Session{Tenant: r.tenant, KeyHash: hashOfAPIKey(r.Request), Expires: s.server.Now().Add(sessionTTL).UTC()}
	err = s.write(r, func(tx *table.Tx) error { return s.sessions.In(tx).Put(hash(secret), session) })
	if err != nil {
		return time.Time{}, err
	}
	cookie := http.Cookie{Name: cookieName, Value: secret, HttpOnly: true, Secure: true, SameSite: http.SameSiteStrictMode}
	r.responseHeader.Set("Set-Cookie", cookie.String())
	return session.Expires, nil
}

// findSession returns the session of a cookie, unless it has expired or its API key was replaced.
func (s *service) findSession(r *http.Request) (Session, error) {
	cookie, err := r.Cookie(cookieName)
	if err != nil {
		return Session{}, errNoSession
	}
	ctx, cancel := context.WithTimeout(r.Context(), requestTimeout)
	defer cancel()
	row, err := s.sessions.Get(ctx, hash(cookie.Value))
	if err == nil {
		_, err = s.tenantByKey.Is(row.Value.KeyHash).Get(ctx)
	}
	expired := err == nil && !s.server.Now().Before(row.Value.Expires)
	if expired || errors.Is(err, table.ErrNotFound) {
		return Session{}, errNoSession
	}
	return row.Value, err
}

// streamDeployments sends the deployments of one tenant, and then their changes, until the session expires.
func (s *service) streamDeployments(w http.ResponseWriter, r *http.Request) {
	session, err := s.findSession(r)
	if err != nil {
		writeError(w, r, err)
		return
	}
	ctx, cancel := context.WithTimeout(r.Context(), session.Expires.Sub(s.server.Now()))
	defer cancel()
	err = breaker.Run(ctx, s.streams, func(ctx context.Context) error {
		s.deployments.ServeWatch(w, r.WithContext(ctx), prefix(session.Tenant))
		return nil
	})
	if err != nil {
		writeError(w, r, err)
	}
}
