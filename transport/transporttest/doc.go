// Package transporttest tests implementations of transport.Transport.
//
// An implementation calls [Run] in its own tests:
//
//	func TestConformance(t *testing.T) {
//		transporttest.Run(t, func(t *testing.T) transporttest.Network {
//			network := mem.NewNetwork()
//			return transporttest.Network{Join: func(name string) transport.Transport {
//				node, err := network.Join(name)
//				require.NoError(t, err)
//				return node
//			}}
//		})
//	}
//
// The network must lose nothing while the tests run, because they wait for every message.
//
// The cases cannot check all rules of package transport. They do not see a proxy that is not part of
// the test, or a retry that happens only after a timeout or after a connection to a running node
// breaks. They have no slow link, on which small calls must overtake large ones. They reject a wrong
// NotSent, but require neither that method nor Unwrap. They make too few calls to notice an
// interceptor that sheds load.
//
// Run takes real time and fails if goroutines leak. To test in a testing/synctest bubble,
// where subtests are not allowed, make a bubble for each of [Cases] and call its Run there.
package transporttest
