// Package model checks two protocols with the model checker Spin.
//
// The folder promela has the rules of raft/core for elections, commits, lost disks and changes of the voters.
// docs/internals/raft-model.md says what that model shows, how to read a counterexample, and how to change a rule.
// The folder quorum has the change of members in package quorum, which docs/internals/quorum-model.md describes.
//
// By default, the tests check that the model of Raft allows each step of recorded runs of the real core, and
// replay the counterexamples behind the rules for lost disks. Flags add the searches and the planted bugs:
//
//	go test ./model -v -quick -timeout 1h
//	go test ./model -v -long -timeout 2h -run LongSearches
//	go test ./model -v -run TestSettings -settings 'LEADERS=2 REGISTRATION_NEEDS_COMMIT=0'
//	go test ./model -v -run Mutants -mutants
//
// The flag -quick includes all searches of quorum. These commands run only those, or one of your own:
//
//	go test ./model -v -quick -run Quorum
//	go test ./model -v -run TestQuorumSettings -quorum 'W=1 FENCE=0'
//
// A test that needs spin and gcc is skipped without them, or fails if the variable CI is set.
package model
