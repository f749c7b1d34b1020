// Package roundtrippers checks that a client does the same with each of Parley's round trippers as
// with the bare transport of net/http.
//
// A program combines a protocol, an answer of the server, what the caller does with the body, and how
// the context ends. Its results and its number of connections must not depend on the round tripper.
// Soon after its contexts have ended, no permit or pick may be held.
//
// Some callers break the rule that a body must be closed. Such programs work, because the transport
// frees a connection when the context of its request ends.
//
// The step newest-go of .ci/run compiles this package a second time, so keep its imports few.
package roundtrippers
