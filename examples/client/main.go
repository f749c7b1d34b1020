// Command client shows an http.Client that keeps working while a server misbehaves.
//
// The client calls a service that runs on three servers. Server 3 is slow, overloaded, failing,
// hanging or gone. The other two get its requests, and every request of the demo is answered.
// Callers would notice status 500, which the client does not retry, and more simultaneous failures
// than the retry budget allows. The client is in client.go, which you can copy. docs/resilience.md
// explains its layers and their order.
//
//	go -C examples run ./client  # takes a few seconds
package main

import "github.com/parley-go/parley/examples/internal/cli"

const help = `client shows an HTTP client that keeps working while a server is broken. It takes no arguments.`

func main() { cli.MainWithoutArguments("client", help, run) }
