//go:build race

package kv

// buildFlags turns on the race detector in the servers if the tests have it.
const buildFlags = "-race"
