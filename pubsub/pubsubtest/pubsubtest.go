// Package pubsubtest checks that an implementation of [pubsub.Broker] does what the
// documentation of that interface says.
//
//	func TestBroker(t *testing.T) {
//		pubsubtest.TestBroker(t, pubsubtest.Config{
//			Open: func(t *testing.T, dir string) (pubsub.Broker, func() error) {
//				log, err := pubsub.OpenLog(dir, pubsub.LogConfig{})
//				...
//				return log, log.Close
//			},
//		})
//	}
//
// The tests use only the methods of the interface, and those of [pubsub.BatchAppender] and
// [pubsub.Admin] if the broker has them. Crashes, broken connections and retention need tests
// that know the implementation.
package pubsubtest

import (
	"testing"
	"testing/synctest"

	"github.com/parley-go/parley/pubsub"
)

// Config describes an implementation. Only Open is required.
type Config struct {
	// Open starts a broker that keeps its data in dir, and returns it with a function that
	// closes it. Each test has its own dir. To restart the broker, a test closes it and
	// calls Open again. Tests run in parallel.
	Open func(t *testing.T, dir string) (broker pubsub.Broker, closeBroker func() error)

	// VirtualTime runs each test, including Open, with testing/synctest. The broker must
	// not use a real network then. In real time, the tests take some seconds.
	VirtualTime bool

	// Partitioned says that the broker hashes keys to at least 8 partitions, and delivers
	// one message of a partition at a time. Such a broker need not pass the tests in
	// "PerKey": a failing message may delay other keys, a redelivered dead letter need not
	// wait for its key, and Status need not say why a group makes no progress.
	Partitioned bool

	// Extended adds the tests of pubsub.ID, pubsub.DeliverAt, pubsub.Postpone, Group.Grace,
	// rejections, and keys with more messages than Group.Window.
	Extended bool

	// Fair sets Group.Fair for the consumers of the tests, and adds the tests of that field. If
	// the broker supports it, call TestBroker once with Fair and once without.
	Fair bool

	// Tenants sets Group.TenantSeparator to "/" for the consumers of the tests, and adds the tests of
	// that field and of Group.MaxPerTenant. If the broker supports them, call TestBroker with it too.
	Tenants bool
}

type test struct {
	name string
	run  func(*fixture)
}

// TestBroker runs all tests as subtests of t.
func TestBroker(t *testing.T, config Config) {
	run := func(section string, tests []test) {
		for _, test := range tests {
			t.Run(section+"/"+test.name, func(t *testing.T) {
				t.Parallel()
				body := func(t *testing.T) { test.run(newFixture(t, config)) }
				if config.VirtualTime {
					synctest.Test(t, body)
				} else {
					body(t)
				}
			})
		}
	}
	run("Topics", topicTests())
	run("Groups", groupTests())
	run("Failures", failureTests())
	run("Batch", batchTests())
	run("Admin", adminTests())
	if config.Extended {
		run("Extended", extendedTests())
	}
	if config.Fair {
		run("Fair", fairTests())
	}
	if config.Tenants {
		run("Tenants", tenantTests())
	}
	if !config.Partitioned {
		run("PerKey", perKeyTests())
	}
}
