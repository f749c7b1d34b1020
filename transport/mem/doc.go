// Package mem connects nodes within one process. Use it in tests and examples, and for services
// that run several nodes in one program.
//
//	network := mem.NewNetwork()
//	a, err := network.Join("a")
//	b, err := network.Join("b")
//	...
//	b.Serve("greet", func(ctx context.Context, from string, request []byte) ([]byte, error) {
//		return []byte("hello " + from), nil
//	})
//	response, err := a.Call(ctx, "b", "greet", nil)
//
// # Limits
//
// From one node to another, at most 8,192 one-way messages or 32 MiB can wait for the handler,
// and at most 4,096 calls can be in flight. Beyond that, Send and Call return
// transport.ErrOverflow. If a handler blocks, this may happen at half of the limits for messages.
// A body has at most transport.DefaultMaxMessage bytes.
//
// While running handlers hold 256 MiB of requests, calls of more than 16 KiB wait. If none of these
// handlers returns for 4 s, the calls start anyway, because the handlers may be waiting for them.
// They get ErrOverflow instead if the 256 MiB belong to callers that have given up.
//
// If a node closes and joins again under the same name, the messages that it sent before are
// handled first.
package mem
