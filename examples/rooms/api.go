package main

import (
	"encoding/json"
	"errors"
	"net/http"
)

// routes returns the API of a node. It does not authenticate its clients.
func routes(n *node) *http.ServeMux {
	mux := http.NewServeMux()
	mux.HandleFunc("GET /rooms/{name}", func(w http.ResponseWriter, r *http.Request) {
		answer(w, r, n, request{Room: r.PathValue("name")})
	})
	mux.HandleFunc("POST /rooms/{name}/visits", func(w http.ResponseWriter, r *http.Request) {
		answer(w, r, n, request{Room: r.PathValue("name"), Visit: true})
	})
	return mux
}

func answer(w http.ResponseWriter, r *http.Request, n *node, asked request) {
	state, err := n.do(r.Context(), asked)
	switch {
	case errors.Is(err, errInvalid):
		http.Error(w, err.Error(), http.StatusBadRequest)
	case err != nil:
		// The status is not 503, because proxies may repeat the request after that one.
		n.log.Warn("a request has failed", "room", asked.Room, "error", err)
		http.Error(w, "the request has failed, and may have been applied", http.StatusInternalServerError)
	default:
		w.Header().Set("Content-Type", "application/json")
		_ = json.NewEncoder(w).Encode(state) // fails if the client is gone
	}
}
