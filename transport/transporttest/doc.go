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
// The cases cannot check all rules of package transport. They do not see a proxy that is missing in
// the test, or a repeated call that only a timeout or a broken connection to a running node causes.
// They have no slow link, on which small calls must pass large ones. They refuse a wrong NotSent, but
// demand neither that method nor Unwrap. They make too few calls to notice an interceptor that sheds load.
//
// Run takes real time and fails if goroutines are left. To test in a testing/synctest bubble,
// where subtests are not allowed, make a bubble for each of [Cases] and call its Run there.
package transporttest
