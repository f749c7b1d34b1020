// Package model checks the rules of raft/core for elections, commits, lost disks and changes of the voters
// with the model checker Spin. The model is in the folder promela, and docs/internals/raft-model.md says
// what it shows, how to read a counterexample, and how to change a rule.
//
// By default, the tests check that the model allows each step of recorded runs of the real core, and
// replay the counterexamples behind the rules for lost disks. Flags add the searches and the planted bugs:
//
//	go test ./model -v -quick -timeout 1h
//	go test ./model -v -long -timeout 2h -run LongSearches
//	go test ./model -v -run TestSettings -settings 'LEADERS=2 REGISTRATION_NEEDS_COMMIT=0'
//	go test ./model -v -run Mutants -mutants
//
// A test that needs spin and gcc is skipped without them, or fails if the variable CI is set.
package model
