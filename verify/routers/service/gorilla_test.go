package main

import (
	"fmt"
	"net/http"

	"github.com/gorilla/handlers"
	"github.com/gorilla/mux"
)

func gorillaRouter(s *service) http.Handler {
	router := mux.NewRouter()
	router.Use(handlers.RecoveryHandler())
	router.HandleFunc("/healthz", func(http.ResponseWriter, *http.Request) {})
	router.Handle("/events", s.protectStreams(http.HandlerFunc(s.events)))

	api := router.PathPrefix("/api").Subrouter()
	api.Use(s.protectAPI)
	api.HandleFunc("/payments", func(w http.ResponseWriter, r *http.Request) {
		receipt, err := s.charge(r.Context(), r.FormValue("card"))
		if err != nil {
			http.Error(w, "the payment has failed", statusOf(err, w.Header()))
			return
		}
		w.WriteHeader(http.StatusCreated)
		fmt.Fprint(w, receipt)
	}).Methods(http.MethodPost)
	return router
}
