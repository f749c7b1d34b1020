package kafka

import (
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/parley-go/parley/internal/wait"
	"github.com/parley-go/parley/pubsub"
)

// permanentCause says what is wrong if waiting cannot help with an error, and otherwise returns "".
func permanentCause(err error) string {
	if _, ok := errors.AsType[*tls.CertificateVerificationError](err); ok {
		return "the broker's certificate is not trusted"
	}
	code, _ := errors.AsType[*kerr.Error](err)
	switch code {
	case kerr.TopicAuthorizationFailed, kerr.GroupAuthorizationFailed, kerr.ClusterAuthorizationFailed:
		return "a right is missing"
	case kerr.SaslAuthenticationFailed, kerr.UnsupportedSaslMechanism, kerr.IllegalSaslState:
		return "the broker refuses the credentials"
	case kerr.InvalidSessionTimeout:
		return "the broker refuses the session timeout, which is twice Group.Lease and at least 6s"
	case kerr.InconsistentGroupProtocol:
		return "the other members have no balancer in common with kgo.Balancers"
	case kerr.OffsetMetadataTooLarge, kerr.InvalidCommitOffsetSize:
		return "the broker must allow 4096 in offset.metadata.max.bytes, for each partition of a commit"
	case kerr.InvalidTopicException, kerr.InvalidGroupID, kerr.GroupMaxSizeReached, kerr.InvalidRecord, kerr.UnsupportedVersion:
		return "the broker refuses a setting"
	}
	return ""
}

// failIfPermanent ends the member if waiting cannot help with an error, and reports whether it has.
func (m *member) failIfPermanent(err error) bool {
	switch cause := permanentCause(err); {
	case cause != "":
		m.fail(fmt.Errorf("kafka: %s: %w", cause, err))
	case errors.Is(err, pubsub.ErrNotFound):
		m.fail(fmt.Errorf("kafka: %w", err))
	default:
		return false
	}
	return true
}

// report takes the latest result of an activity. An error ends the member, or becomes a problem.
func (m *member) report(about subject, err error) {
	if m.failIfPermanent(err) {
		return
	}
	if errors.Is(err, kerr.UnknownTopicOrPartition) || errors.Is(err, kerr.UnknownTopicID) {
		wait.Wake(m.recheckTopics)
	}
	m.problems.set(about, err)
}

// A connectHook reports failed connections, which the client repeats without an error. It also
// notes the latest broker that the client has reached.
type connectHook struct{ member *member }

// OnBrokerConnect implements kgo.HookBrokerConnect.
func (h connectHook) OnBrokerConnect(broker kgo.BrokerMetadata, _ time.Duration, _ net.Conn, err error) {
	if h.member.stopping.Err() != nil {
		return
	}
	if err != nil {
		err = fmt.Errorf("cannot connect to broker %s: %w", net.JoinHostPort(broker.Host, strconv.Itoa(int(broker.Port))), err)
	} else {
		h.member.reached.Store(broker.NodeID)
	}
	h.member.report(brokerProblem(broker.NodeID), err)
}
