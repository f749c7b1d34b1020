package main

import (
	"fmt"
	"net/http"

	"github.com/go-chi/chi/v5"
	"github.com/go-chi/chi/v5/middleware"
)

func chiRouter(s *service) http.Handler {
	router := chi.NewRouter()
	router.Use(middleware.Recoverer)
	router.Get("/healthz", func(http.ResponseWriter, *http.Request) {})
	router.With(s.protectStreams).Get("/events", s.events)

	api := router.With(s.protectAPI)
	api.Post("/api/payments", func(w http.ResponseWriter, r *http.Request) {
		receipt, err := s.charge(r.Context(), r.FormValue("card"))
		if err != nil {
			http.Error(w, "the payment has failed", statusOf(err, w.Header()))
			return
		}
		w.WriteHeader(http.StatusCreated)
		fmt.Fprint(w, receipt)
	})
	return router
}
