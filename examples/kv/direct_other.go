//go:build !unix

package main

import "net"

// A directWriter writes nothing on this system, so each reply takes an ordinary write with a deadline.
type directWriter struct{}

func newDirectWriter(net.Conn) *directWriter { return nil }

func (*directWriter) write(p []byte) (rest []byte) { return p }
