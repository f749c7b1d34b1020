// Package ordinary checks that a healthy system refuses no call without a cause, and that routine
// operations change no result.
//
// Each test draws settings and traffic from a seed, and runs them in virtual time, without network
// faults, crashes or overload. It compares the results with a plain model, so it also finds faults that
// every release has. Too little is a failure, and so is too much. Each tolerance has its reason beside it.
//
//	File              Situation                                 Model
//	limit_test.go     limits for a second up to a day           one token bucket
//	shared_test.go    the same limits on several nodes          one token bucket
//	adaptive_test.go  fast and slow routes, periodic batches    a service without a guard
//	tenant_test.go    one tenant above its quota                the quota without a guard
//	route_test.go     one route that fails on all servers       a count of failed first attempts
//	weights_test.go   weights and slow start under light load   weight divided by total weight
//	server_test.go    rolling restarts, full stops and scaling  a counter, a mutex and a ticker
//	quorum_test.go    the same operations                       a map
//	log_test.go       the same for a Log and its consumers      a list of messages
//
// By default each test runs a sample. SIM_SEED is the first seed, and SIM_SEEDS is their number:
//
//	SIM_SEEDS=500 go test ./ordinary -timeout 2h
//	SIM_SEED=365 SIM_SEEDS=1 go test ./ordinary -v -run Quorum
//
// A seed fixes the settings, the operations and the times of the calls, but not the order of goroutines
// that wake at the same instant. So a failure of a cluster may need -count to appear again.
package ordinary
