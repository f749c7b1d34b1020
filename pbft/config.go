package pbft

import (
	"cmp"
	"crypto/ed25519"
	"fmt"
	"log/slog"
	"time"

	"github.com/parley-go/parley/internal/validate"
	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/transport"
)

// Config configures a Node. The first five fields are required.
type Config struct {
	// Group must be the same on all members. Only its Clients can be changed, as their comment says.
	Group Group
	// Key is the private key of the member that has the name of the Transport. Encoders include it,
	// as does the JSON log of an enclosing struct.
	Key ed25519.PrivateKey
	// Transport connects members and clients. Close it after the node.
	Transport transport.Transport
	// Storage saves votes, decisions and snapshots. Use raft/wal, and close it after the node.
	// A Storage with the data of a Raft node is refused.
	Storage raft.Storage
	// StateMachine is the replicated state. To answer Client.Query, it must be a raft.Querier.
	StateMachine raft.StateMachine

	// Timeout is how long the oldest requests may wait before the node asks for another primary.
	// The default is 1 s, and the range is 10 ms to 1 h. Set it well above the time that two batches
	// take. One batch takes three one-way network delays, three fsyncs and a call of Apply.
	//
	// The timeout doubles with each primary that fails on the same batch. The node also extends it
	// for long round trips and large requests, by at most 6 s. A primary that keeps needing more time
	// than these explain is replaced, and Status.Warning names it. [Timers] has the figures.
	//
	// [Timers]: https://github.com/parley-go/parley/blob/main/pbft/SAFETY.md#timers
	Timeout time.Duration
	// CheckpointBatches and CheckpointBytes say after how many batches, and after how many
	// bytes of batches, the members write a snapshot and shorten their logs. They must be the
	// same on all members. A node keeps the batches of about two such periods in memory.
	// Defaults 4096 and 64 MiB.
	//
	// The group stands still if a period is shorter than the time to write a snapshot. A node that
	// is behind may never catch up if a period is shorter than Restore and the replay after it, or than
	// a quarter of Timeout or of the time to transfer a snapshot. A client that is disconnected
	// for longer than a period can get ErrUncertain instead of its receipt.
	//
	// To change them, restart the members one by one. Until two periods after the last restart,
	// Status may report that the snapshot differs, or that too few members have signed it.
	CheckpointBatches, CheckpointBytes int
}

// Format prints c without its Key, except in an unexported field.
func (c Config) Format(f fmt.State, verb rune) {
	fmt.Fprintf(f, fmt.FormatString(f, verb), c.LogValue().Any())
}

// LogValue returns c without its Key.
func (c Config) LogValue() slog.Value {
	type redactedConfig Config
	c.Key = nil
	return slog.AnyValue(redactedConfig(c))
}

func (c *Config) validateAndSetDefaults(s *signer) error {
	c.Timeout = cmp.Or(c.Timeout, time.Second)
	c.CheckpointBatches = cmp.Or(c.CheckpointBatches, 4096)
	c.CheckpointBytes = cmp.Or(c.CheckpointBytes, 64<<20)
	_, durable := c.StateMachine.(raft.DurableStateMachine)

	check := validate.New(ErrInvalid, "Config")
	check.Field(c.Transport != nil, "Transport", nil, "set")
	check.Field(c.Storage != nil, "Storage", nil, "set")
	check.Field(c.StateMachine != nil, "StateMachine", nil, "set")
	check.Field(!durable, "StateMachine", "a raft.DurableStateMachine", "one that is empty at Start")
	check.Field(c.Timeout >= 10*time.Millisecond && c.Timeout <= time.Hour, "Timeout", c.Timeout, "from 10ms to 1h")
	check.Field(c.CheckpointBatches > 0, "CheckpointBatches", c.CheckpointBatches, "at least 1")
	check.Field(c.CheckpointBytes > 0, "CheckpointBytes", c.CheckpointBytes, "at least 1")
	if c.Transport != nil {
		name := c.Transport.Local()
		key, member := c.Group.Members[name]
		check.Field(member, "Transport", fmt.Sprintf("named %q", name), fmt.Sprintf("one of %q", s.names))
		check.Field(!member || publicKey(key) == s.public, "Key", "another key", fmt.Sprintf("that of member %q", name))
	}
	return check.Err()
}
