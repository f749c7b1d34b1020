// Package routers tests the HTTP middleware of Parley inside gin, echo, chi and gorilla/mux.
//
// The tests combine four tables: routers, neighbours (the other middleware of a service), layers
// (the middleware of Parley) and handlers. Each router must give the statuses, bodies, runs and
// counts that net/http gives. To run one combination:
//
//	go test ./routers -run 'TestRoutersAgree/HTTP1/gin/all_outside/Breaker/declined'
//
// The tests TestWrapChangesNothing... compare each service with the same one without Wrap, beside
// the real middleware of gin and echo. A row is named neighbour/side of the neighbour/handler/mode,
// or router/timeout/slow step/late reply/layer if its timeout expires. A new neighbour or handler
// is one line in the table of its router. accepted_test.go gives the reason for each accepted
// difference. To see those differences:
//
//	go test ./routers -run TestWrapChangesNothingInGin/gzip -all-differences
//
// The tests need redis-server. The folder service has the code of docs/routers.md.
package routers
