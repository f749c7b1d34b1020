//go:build unix

package main

import (
	"net"
	"syscall"
)

// A directWriter writes what a socket takes at once. It never waits, so it needs no deadline, whose
// timer would wake a thread for each reply. A nil directWriter writes nothing.
type directWriter struct {
	socket  syscall.RawConn
	attempt func(fd uintptr) (done bool) // writeOnce, stored so that write does not allocate
	rest    []byte                       // only during write
}

func newDirectWriter(conn net.Conn) *directWriter {
	tcp, ok := conn.(*net.TCPConn)
	if !ok {
		return nil
	}
	socket, err := tcp.SyscallConn()
	if err != nil {
		return nil
	}
	w := &directWriter{socket: socket}
	w.attempt = w.writeOnce
	return w
}

// write returns the bytes that it has not written. It leaves errors to the ordinary write of those.
func (w *directWriter) write(p []byte) (rest []byte) {
	if w == nil {
		return p
	}
	w.rest = p
	_ = w.socket.Write(w.attempt)
	rest, w.rest = w.rest, nil
	return rest
}

func (w *directWriter) writeOnce(fd uintptr) (done bool) {
	if n, err := syscall.Write(int(fd), w.rest); err == nil {
		w.rest = w.rest[n:]
	}
	return true
}
