package main

import (
	"bytes"
	"errors"
	"net"
	"os"
	"sync"
	"time"

	"golang.org/x/sync/semaphore"
)

// shortWrite is how long the goroutine of a client waits for the client to take a reply.
const shortWrite = time.Millisecond

// A replyWriter sends replies, and keeps those that the client does not take at once. Many clients
// write a whole pipeline before they read, so the server must go on reading meanwhile. Only one
// goroutine may call Write and wait.
type replyWriter struct {
	conn    net.Conn
	direct  *directWriter       // for conn
	timeout time.Duration       // for a client that neither takes a reply nor sends a command
	room    *semaphore.Weighted // bytes, for the queues of all clients
	sending sync.WaitGroup

	mu    sync.Mutex
	queue [][]byte // sendQueue runs while there is a first element, and sends that
	err   error    // of sendQueue
}

// Write blocks only if the queues have no room.
func (w *replyWriter) Write(p []byte) (int, error) {
	queued, err := w.state()
	if err != nil {
		return 0, err
	}
	rest := p
	if queued == 0 {
		if rest = w.direct.write(rest); len(rest) == 0 {
			return len(p), nil
		}
		rest, err = w.send(rest, shortWrite)
		if !errors.Is(err, os.ErrDeadlineExceeded) {
			return len(p) - len(rest), err
		}
	}
	if w.room.TryAcquire(roomFor(rest)) {
		w.enqueue(bytes.Clone(rest))
		return len(p), nil
	}
	err = w.wait()
	if err == nil {
		rest, err = w.send(rest, w.timeout)
	}
	return len(p) - len(rest), err
}

// roomFor returns the bytes of memory that a reply needs in a queue.
func roomFor(reply []byte) int64 {
	const overhead = 64
	return int64(len(reply)) + overhead
}

// wait returns when the queue is empty.
func (w *replyWriter) wait() error {
	w.sending.Wait()
	_, err := w.state()
	return err
}

func (w *replyWriter) state() (queued int, err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return len(w.queue), w.err
}

func (w *replyWriter) send(p []byte, timeout time.Duration) (rest []byte, err error) {
	if err := w.conn.SetWriteDeadline(time.Now().Add(timeout)); err != nil {
		return p, err
	}
	n, err := w.conn.Write(p)
	_ = w.conn.SetWriteDeadline(time.Time{}) // for directWriter; fails only if conn is closed
	return p[n:], err
}

func (w *replyWriter) enqueue(p []byte) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.queue = append(w.queue, p)
	if len(w.queue) == 1 {
		w.sending.Go(func() { w.sendQueue(p) })
	}
}

// sendQueue empties the queue. After an error, the connection is closed, so the remaining
// replies fail at once.
func (w *replyWriter) sendQueue(first []byte) {
	for p, more := first, true; more; {
		err := w.sendWhileClientWrites(p)
		if err != nil {
			_ = w.conn.Close()
		}
		w.room.Release(roomFor(p))
		p, more = w.dequeue(err)
	}
}

// sendWhileClientWrites tries again after the timeout if the client has sent further commands.
func (w *replyWriter) sendWhileClientWrites(p []byte) (err error) {
	for {
		before, _ := w.state()
		p, err = w.send(p, w.timeout)
		after, _ := w.state()
		if !errors.Is(err, os.ErrDeadlineExceeded) || after == before {
			return err
		}
	}
}

// dequeue removes the first reply, which has ended with err, and returns the next one.
func (w *replyWriter) dequeue(err error) (next []byte, ok bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.err == nil {
		w.err = err
	}
	w.queue[0] = nil
	w.queue = w.queue[1:]
	if len(w.queue) == 0 {
		return nil, false
	}
	return w.queue[0], true
}
