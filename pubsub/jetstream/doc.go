// Package jetstream is a [pubsub.Broker] on NATS JetStream. Use it in place of pubsub.Log
// when messages must survive the loss of a machine. The rest of the program stays the same:
//
//	conn, err := nats.Connect(url, nats.MaxReconnects(-1))
//	...
//	broker, err := jetstream.Connect(conn, jetstream.Config{Replicas: 3})
//	...
//	offset, err := broker.Append(ctx, "orders", customer, order)
//	err = broker.Consume(ctx, "orders", pubsub.Group{Name: "billing"}, charge)
//
// Groups work as in the Log: each key stays in order, and a slow or failing key delays no other.
// One of the consuming processes owns the group and hands out its messages. If that process
// fails, another takes over within about two seconds, and running handlers keep their leases.
//
// # Settings of the servers
//
// The package needs nats-server 2.10 or later, and is tested from 2.10.27 on. Use these settings:
//
//	jetstream { sync_interval: always }
//	max_payload: 2MB
//
// Without the first, a power failure can lose the acknowledged messages of the last two
// minutes. Without the second, Append rejects values that are close to pubsub.MaxValue.
//
// With the default Config, a NATS user needs these permissions. If one is missing, the error
// matches nats.ErrPermissionViolation and names the subject.
//
//	publish:   ["parley.>", "$JS.API.STREAM.>", "$JS.API.DIRECT.GET.*"]
//	subscribe: ["parley.wake.>", "_INBOX.>"]
//
// # Differences from pubsub.Log
//
//   - Config.MaxBytes and MaxAge also delete unsettled messages. Status.Dropped counts them.
//   - A topic remembers a pubsub.ID for 2 min by default. See Config.DuplicateWindow.
//   - Config.GroupMaxBytes limits the size of dead letters, not their number.
//
// # Upgrading
//
// A group of release 2 keeps its progress. Consume upgrades the group when its last consumer of
// that release has stopped, which needs the permission "$JS.API.CONSUMER.>". Until then, the group
// handles one message of each partition at a time, counts every delivery, and ignores
// pubsub.DeliverAt. Afterwards release 2 cannot use the group. See Config.DisableGroupUpgrade.
//
// docs/queues.md has more on accounts, leaf nodes and plain NATS clients.
package jetstream
