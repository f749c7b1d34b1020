// Package encoders gives each type of crdt, vclock and ring that has a state to the common encoding
// libraries. A library must save the value whole, or return an error.
package encoders
