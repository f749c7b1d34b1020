// Package encoders gives each type of crdt, vclock and ring that has a state to the common encoding
// libraries. A library must save the value whole, or return an error.
//
// It also gives types of other modules to a table and a CRDT, and applies the cure that their refusal names.
package encoders
