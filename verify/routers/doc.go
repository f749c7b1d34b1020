// Package routers tests the HTTP middleware of Parley inside gin, echo, chi and gorilla/mux.
//
// The tests combine four tables: routers, neighbours (the other middleware of a service), layers
// (the middleware of Parley) and handlers. Each router must give the statuses, bodies, runs and
// counts that net/http gives. To run one combination:
//
//	go test ./routers -run 'TestRoutersAgree/HTTP1/gin/compression_outside/Breaker/declined'
//
// The tests need redis-server. The folder service has the code of docs/routers.md.
package routers
