// Package keys checks that no part keeps a string or a slice of a request after the call has returned.
// Fiber and fasthttp overwrite that memory for their next request. With net/http, a key would keep the
// whole header field that it was cut from.
//
// Each row of the tables is a program that runs twice: with ordinary memory, and with memory that it
// overwrites after the call. The results must be the same, and nothing may still refer to that memory.
// A call that can time out also needs a row in which it does, because its work may go on.
//
// An adapter has its rows in the file lent_test.go of its own module. docs/routers.md says which parts
// keep what they are given, as a map does.
package keys
