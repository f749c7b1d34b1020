// Package ageing checks that the memory and the results of a node do not depend on its age.
//
// Each row of the table in table_test.go ages one package by events, such as jobs, deploys, or keys
// that come and go, while the live data stays the same. It compares these measures at the ages N and
// 10 N: the heap, goroutines, open files, allocated disk, the encoded values, and the bytes that an
// operation allocates and sends. It also checks the results of all calls. The status must be clean
// while the system is healthy, and must have a problem while calls fail at a limit.
//
// A measure may grow only by the figures in growth_test.go. By default N is small, and the flag -ageing
// multiplies it:
//
//	go test ./ageing -v -run Ageing/gossip    # prints the measures
//	go test ./ageing -ageing 10 -timeout 2h
//
// The comparison ignores 96 KiB and 5% of the heap, so only a high age finds a leak of a few bytes.
//
// The adapters for Pebble, JetStream, Kafka and Redis have a TestAgeing in their own modules, which
// runs only with that flag. All use internal/testkit/agetest. To age a release, copy that package and
// the tests into its tree.
package ageing
