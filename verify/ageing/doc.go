// Package ageing checks that the memory and the results of a node do not depend on its age.
//
// Each row of table_test.go ages one package with internal/testkit/agetest, which compares its measures
// at the ages N and 10 N.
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
// runs only with that flag. To age a release, copy agetest and the tests into its tree.
package ageing
