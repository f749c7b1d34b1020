package main

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"sync/atomic"
	"time"
)

// A clientConn reads the commands of one client, executes them, and sends the replies in the same order.
type clientConn struct {
	conn     *connection
	reading  context.Context // see server
	deadline commandDeadline
	executed *atomic.Int64
	pipeline pipeline
	writer   replyWriter
	replies  *bufio.Writer // in front of writer
	followed bool          // another command had arrived behind the latest one
}

// serve returns when the connection must be closed.
func (c *clientConn) serve() {
	c.replies = bufio.NewWriter(&c.writer)
	defer c.deadline.stop()
	defer c.linger()
	commands := bufio.NewReaderSize(c, maxLine)
	for {
		args, err := readCommand(commands)
		switch {
		case c.reading.Err() != nil:
			return
		case err != nil:
			err = c.refuse(err, commands)
		case isHTTP(args[0]):
			return
		default:
			c.conn.used.Store(true)
			err = c.execute(args, commands.Buffered() > 0)
		}
		if err != nil || c.pipeline.client.quit {
			return
		}
	}
}

// isHTTP reports whether the first word of a line belongs to a request of HTTP. A web page can make
// a browser send such a request to this port, with commands in its body.
func isHTTP(word []byte) bool {
	return bytes.EqualFold(word, []byte("POST")) || bytes.EqualFold(word, []byte("Host:"))
}

// refuse replies to an error of readCommand. It returns nil if the connection can go on.
func (c *clientConn) refuse(cause error, commands *bufio.Reader) error {
	if err := c.executePipeline(); err != nil {
		return err
	}
	if tooLarge, ok := errors.AsType[sizeError](cause); ok {
		if _, err := c.replies.Write(c.pipeline.client.reject(tooLarge.reply)); err != nil {
			return err
		}
		cause = tooLarge.skipRest(commands)
	}
	if mistake, ok := errors.AsType[protocolError](cause); ok {
		fmt.Fprintf(c.replies, "-ERR %v\r\n", mistake)
	}
	return cause
}

// execute runs a command now, or adds it to the pipeline.
func (c *clientConn) execute(args [][]byte, moreFollow bool) error {
	c.executed.Add(1)
	p := &c.pipeline
	p.client.inPipeline = moreFollow || c.followed
	c.followed = moreFollow
	var shared *pipelinedCommand
	if moreFollow || len(p.waiting) > 0 {
		shared = p.prepare(p.client.ctx, args)
	}
	if shared == nil || !p.hasRoomFor(shared) {
		if err := c.executePipeline(); err != nil {
			return err
		}
		if shared != nil {
			shared = p.prepare(p.client.ctx, args) // a time to live must not begin before that round
		}
	}
	if shared != nil {
		p.waiting = append(p.waiting, shared)
		return nil
	}
	_, err := c.replies.Write(p.commands.execute(c.deadline.next(), p.client, args))
	return err
}

func (c *clientConn) executePipeline() error {
	if len(c.pipeline.waiting) == 0 {
		return nil
	}
	return c.pipeline.execute(c.deadline.next(), c.replies)
}

// flush replies to all commands that were read.
func (c *clientConn) flush() error {
	if err := c.executePipeline(); err != nil {
		return err
	}
	return c.replies.Flush()
}

// Read calls flush first, because the client may wait for the replies. So the commands that arrive
// together share a round, and their replies are sent together.
func (c *clientConn) Read(p []byte) (int, error) {
	if err := c.flush(); err != nil {
		return 0, err
	}
	return c.conn.Read(p)
}

const lingerTimeout = time.Second

// linger sends the last replies before the server closes the connection. It also reads what the
// client still sends, for at most lingerTimeout. Otherwise the operating system would reset the
// connection, and the client might not receive the replies.
func (c *clientConn) linger() {
	if errors.Join(c.flush(), c.writer.wait()) != nil {
		return
	}
	tcp, ok := c.conn.Conn.(*net.TCPConn)
	if !ok || tcp.CloseWrite() != nil || tcp.SetReadDeadline(time.Now().Add(lingerTimeout)) != nil {
		return
	}
	_, _ = io.CopyN(io.Discard, tcp, 1<<20)
}
