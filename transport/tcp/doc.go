// Package tcp connects the nodes of a cluster over TCP. TLS on both sides makes sure that
// each node is the one that it claims to be.
//
//	node, err := tcp.Listen("node-a", ":7946", tcp.Config{
//		TLS:     tlsConfig, // for example from LoadTLS
//		Resolve: func(name string) (string, error) { return addresses[name], nil },
//	})
//	if err != nil {
//		return err
//	}
//	defer node.Close()
//	response, err := node.Call(ctx, "node-b", "greet", []byte("hello"))
//
// The node is a [github.com/parley-go/parley/transport.Transport], and has its guarantees.
//
// # Certificates
//
// Each node needs a certificate that carries its name. An [Authority] issues them for tests
// and small private clusters; any other authority will do, too. [LoadTLS] reads them
// from files, which can be replaced while the node runs. [Transport.Certificate] says
// whether the one in use is valid, and when it expires. If the nodes share a certificate, or
// have certificates for their hosts, set Config.VerifyName.
//
// Every holder of a certificate may use every service, unless Config.Allow says otherwise.
//
// # Connections
//
// A node connects to a peer when it first sends something to it. Two nodes that call each
// other have two connections, so each must be able to reach the other. Large messages and
// calls use a connection of their own and do not delay small ones. Unused connections are
// closed after a while. With Config.Listener and Config.Dial, nodes can share a port with HTTP,
// or use a proxy or a Unix socket.
//
// After a failure to connect, calls to that peer fail at once for a short time, which grows
// with each failure. Nothing is sent twice.
//
// # Limits
//
// A node holds at most Config.MaxMemory bytes for its peers, by default 128 MiB. That covers
// everything that waits to be sent, large bodies that are arriving, and requests until their
// handlers return. Each peer may hold as much as is still free, so one slow peer gets at most
// half. Clients, which are the peers that the node has never dialled, together get at most three
// quarters. A peer that keeps up always has room for small messages and a few small calls.
//
// Past the limit, Send and Call return ErrOverflow at once, and the node refuses requests with
// ErrOverflow and drops large messages. While many responses wait for a peer, up to 512 of its
// requests wait before their handlers start. They get ErrOverflow if the peer reads nothing for
// 250 to 500 ms. If a handler has run and its response has no room, the call fails with
// ErrUnreachable, as if the connection had been lost. That happens if the running handlers of one
// peer together return more than its share, so raise MaxMemory for such a load. Each error names
// the limit.
//
// The limit does not cover what handlers allocate, or the buffers of the connections. Those take
// about 100 KiB for each connection, and up to 1.5 MiB while its peer does not read.
// Config.MaxPeers limits their number. The garbage collector can double all of these figures.
//
// # What to know
//
// The name of a node must be unique. If two processes use the same one, the other nodes
// accept the one that was started later, and refuse the other with an error that says so.
//
// To stop a node without failing running calls, first call the stop functions that Serve has
// returned, and then Close.
//
// Without TLS, any process that can connect can use any node name.
//
// A handler of one-way messages that blocks holds up its sender. If it blocks for longer
// than Config.StallTimeout, the connection may be closed.
//
// To throw a peer out, refuse its certificate in VerifyConnection of Config.TLS, or replace the
// authority. Its open connections end within Config.KeepAlive. The node reads no revocation lists.
package tcp
