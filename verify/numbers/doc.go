// Package numbers checks that every number that a configuration accepts works.
//
// Each configuration has a subject: a job that is done with the smallest and the largest accepted
// value of each numeric field, and with all limits lifted together. No job may panic, hang or get a
// wrong result, and a higher limit must not allow less. A new field is tried without being listed.
// A new configuration fails TestEveryConfigurationIsTried until it has a subject.
//
//	go -C verify test ./numbers -v -run 'Extremes/raft.Config'
package numbers
