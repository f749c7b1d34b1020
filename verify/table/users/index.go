//go:build !at_73db2e1

package main

import (
	"net/http"

	"github.com/parley-go/parley/raft/table"
)

// declareIndex also adds the routes that need the index.
func (s *service) declareIndex(mux *http.ServeMux) {
	byEmail := table.Unique(s.users, func(u *user) *string { return &u.Email })
	mux.Handle("POST /index", handler(func(w http.ResponseWriter, r *http.Request) error {
		return list(w, byEmail.Scan(r.Context(), ""))
	}))
	mux.Handle("POST /find", handler(func(w http.ResponseWriter, r *http.Request) error {
		return list(w, byEmail.Is(r.URL.RawQuery).Scan(r.Context(), ""))
	}))
}
