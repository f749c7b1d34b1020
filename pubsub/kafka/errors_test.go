package kafka

import (
	"context"
	"crypto/ed25519"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"math/big"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/parley-go/parley/pubsub"
	"github.com/parley-go/parley/retry"
)

func succeed(context.Context, pubsub.Message) error { return nil }

func giveUp(context.Context, pubsub.Message) error { return retry.Permanent(errors.New("poison")) }

func TestInvalidArguments(t *testing.T) {
	inCluster(t, 1, func(t *testing.T, c *cluster) {
		group := pubsub.Group{Name: groupName}
		for text, err := range map[string]error{
			"handler is nil":   Consume(t.Context(), topic, group, nil, c.opts...),
			"group name":       Consume(t.Context(), topic, pubsub.Group{}, succeed, c.opts...),
			"Group.Start is 5": Consume(t.Context(), topic, pubsub.Group{Name: groupName, Start: pubsub.Offset(5)}, succeed, c.opts...),
			"TenantSeparator":  Consume(t.Context(), topic, pubsub.Group{Name: groupName, TenantSeparator: "/"}, succeed, c.opts...),
			"of 0 bytes":       Consume(t.Context(), "", group, succeed, c.opts...),
			"1 to 236":         Consume(t.Context(), strings.Repeat("t", 237), group, succeed, c.opts...),
		} {
			require.ErrorIs(t, err, pubsub.ErrInvalid)
			require.ErrorContains(t, err, text)
		}
	})
}

func TestRefusedOptions(t *testing.T) {
	inCluster(t, 1, func(t *testing.T, c *cluster) {
		callback := func(context.Context, *kgo.Client, map[string][]int32) {}
		for text, opt := range map[string]kgo.Opt{
			"is nil":                 nil,
			"kgo.ServerSideBalancer": kgo.ServerSideBalancer(),
			"kgo.InstanceID":         kgo.InstanceID("a"),
			"kgo.ConsumeTopics":      kgo.ConsumeTopics("other"),
			"kgo.ConsumeRegex":       kgo.ConsumeRegex(),
			"kgo.ConsumerGroup":      kgo.ConsumerGroup("other"),
			"kgo.ConsumeStartOffset": kgo.ConsumeStartOffset(kgo.NewOffset().AtEnd()),
			"kgo.ConsumeResetOffset": kgo.ConsumeResetOffset(kgo.NewOffset().AtEnd()),
			"assigned":               kgo.OnPartitionsAssigned(callback),
			"revoked":                kgo.OnPartitionsRevoked(callback),
			"lost":                   kgo.OnPartitionsLost(callback),
			"kgo.TransactionalID":    kgo.TransactionalID("a"),
			"kgo.ManualFlushing":     kgo.ManualFlushing(),
			"acks":                   kgo.RequiredAcks(kgo.NoAck()),
			"autocommit":             kgo.AutoCommitMarks(),
		} {
			err := c.start(pubsub.Group{}, nil, opt).result(t)
			require.ErrorIs(t, err, pubsub.ErrInvalid, text)
			require.ErrorContains(t, err, text)
		}
	})
}

func TestAMissingTopicEndsConsume(t *testing.T) {
	for _, missing := range []string{topic, deadTopic} {
		inCluster(t, 1, func(t *testing.T, c *cluster) {
			require.NoError(t, c.DeleteTopic(missing))
			err := c.start(pubsub.Group{}, nil, kgo.AllowAutoTopicCreation()).result(t)
			require.ErrorIs(t, err, pubsub.ErrNotFound)
			require.ErrorContains(t, err, "topic "+missing+" must exist")
			require.Nil(t, c.GroupInfo(groupName), "it has not joined")
		}, kfake.AllowAutoTopicCreation())
	}
}

func TestADeletedTopicEndsConsume(t *testing.T) {
	for name, change := range map[string]func(*cluster) error{
		"topic":         func(c *cluster) error { return c.DeleteTopic(topic) },
		"created again": func(c *cluster) error { return errors.Join(c.DeleteTopic(topic), c.CreateTopic(topic, 1, nil)) },
		"dead letters": func(c *cluster) error {
			defer c.produce(numbered(1, 1, 1)...)
			return c.DeleteTopic(deadTopic)
		},
	} {
		t.Run(name, func(t *testing.T) {
			inCluster(t, 1, func(t *testing.T, c *cluster) {
				c.produce(numbered(0, 1, 1)...)
				p := c.start(pubsub.Group{}, giveUp)
				settle()
				require.NoError(t, change(c))
				require.ErrorIs(t, p.result(t), pubsub.ErrNotFound)
			})
		})
	}
}

func TestARefusalEndsConsume(t *testing.T) {
	for _, test := range []struct {
		request kmsg.Key
		err     *kerr.Error
		text    string
	}{
		{kmsg.Metadata, kerr.TopicAuthorizationFailed, "a right is missing: cannot look up topic orders"},
		{kmsg.FindCoordinator, kerr.GroupAuthorizationFailed, "a right is missing"},
		{kmsg.JoinGroup, kerr.GroupAuthorizationFailed, "a right is missing: cannot be a member of group billing"},
		{kmsg.JoinGroup, kerr.InconsistentGroupProtocol, "kgo.Balancers"},
		{kmsg.OffsetFetch, kerr.GroupAuthorizationFailed, "a right is missing"},
		{kmsg.ListOffsets, kerr.TopicAuthorizationFailed, "a right is missing"},
		{kmsg.Fetch, kerr.TopicAuthorizationFailed, "a right is missing: cannot read partition 0 of topic orders"},
		{kmsg.OffsetCommit, kerr.GroupAuthorizationFailed, "a right is missing: commits of group billing fail"},
		{kmsg.OffsetCommit, kerr.OffsetMetadataTooLarge, "offset.metadata.max.bytes"},
		{kmsg.InitProducerID, kerr.ClusterAuthorizationFailed, "a right is missing: cannot store offset 0"},
		{kmsg.Produce, kerr.TopicAuthorizationFailed, "as a dead letter in topic orders.billing.dead"},
	} {
		t.Run(test.request.Name()+"/"+test.err.Message, func(t *testing.T) {
			inCluster(t, 1, func(t *testing.T, c *cluster) {
				c.produce(numbered(0, 1, 1)...)
				c.Fault(kfake.Fault{Keys: []kmsg.Key{test.request}, Err: test.err, Count: -1})
				err := c.start(pubsub.Group{}, giveUp).result(t)
				require.ErrorIs(t, err, test.err)
				require.ErrorContains(t, err, test.text)
				if group := c.GroupInfo(groupName); group != nil {
					require.Zero(t, group.Commits[topic][0].Offset, "the record stays unsettled")
				}
			})
		})
	}
}

func TestALeaseBeyondTheLongestSessionEndsConsume(t *testing.T) {
	inCluster(t, 1, func(t *testing.T, c *cluster) {
		err := c.start(pubsub.Group{Lease: 16 * time.Minute}, nil).result(t)
		require.ErrorIs(t, err, kerr.InvalidSessionTimeout)
		require.ErrorContains(t, err, "twice Group.Lease")
	}, kfake.GroupMaxSessionTimeout(30*time.Minute))
}

func TestConsumeWaitsForUnreachableBrokers(t *testing.T) {
	inCluster(t, 1, func(t *testing.T, c *cluster) {
		c.produce(numbered(0, 1, 1)...)
		up := time.Now().Add(time.Minute)
		dial := kgo.Dialer(func(ctx context.Context, network, address string) (net.Conn, error) {
			if time.Now().Before(up) {
				return nil, errCut
			}
			return c.network.DialContext(ctx, network, address)
		})
		patient, impatient := c.start(pubsub.Group{}, nil, dial), c.start(pubsub.Group{}, nil, dial)
		settle()
		require.ErrorIs(t, patient.Err(), errCut)
		require.Zero(t, patient.Status().Consumers)
		require.ErrorIs(t, impatient.stop(), context.Canceled)
		require.ErrorIs(t, impatient.stop(), errCut)
		time.Sleep(2 * time.Minute)
		require.Equal(t, []int{0}, patient.numbers())
		require.NoError(t, patient.Err())
	})
}

func TestAPartitionWithoutALeaderIsAProblem(t *testing.T) {
	inCluster(t, 2, func(t *testing.T, c *cluster) {
		c.fetchDelay.Store(int64(50 * time.Millisecond))
		p := c.start(pubsub.Group{}, nil)
		settle()
		require.NoError(t, p.Err())
		fault := c.Fault(kfake.Fault{
			Keys: []kmsg.Key{kmsg.Metadata, kmsg.Fetch, kmsg.ListOffsets}, Topic: topic, Partitions: []int32{1}, Err: kerr.LeaderNotAvailable, Count: -1,
		})
		time.Sleep(3 * logEndInterval)
		require.ErrorIs(t, p.Err(), kerr.LeaderNotAvailable)
		fault.Remove()
		time.Sleep(3 * logEndInterval)
		require.NoError(t, p.Err())
	})
}

// The rights are those that docs/kafka.md lists.
func TestTheDocumentedRightsAreNeededAndEnough(t *testing.T) {
	allow := func(kind kmsg.ACLResourceType, name string, operation kmsg.ACLOperation) kfake.ACL {
		return kfake.ACL{Resource: kind, Name: name, Pattern: kmsg.ACLResourcePatternTypeLiteral, Operation: operation, Allow: true}
	}
	read := allow(kmsg.ACLResourceTypeTopic, topic, kmsg.ACLOperationRead)
	join := allow(kmsg.ACLResourceTypeGroup, groupName, kmsg.ACLOperationRead)
	write := allow(kmsg.ACLResourceTypeTopic, deadTopic, kmsg.ACLOperationWrite)
	inCluster(t, 1, func(t *testing.T, c *cluster) {
		as := func(user string) kgo.Opt { return kgo.SASL(plain.Auth{User: user, Pass: "secret"}.AsMechanism()) }
		require.NoError(t, c.client(as("admin")).ProduceSync(t.Context(), numbered(0, 1, 1)...).FirstErr())
		require.ErrorIs(t, c.start(pubsub.Group{}, giveUp, as("no-read")).result(t), kerr.TopicAuthorizationFailed)
		require.ErrorIs(t, c.start(pubsub.Group{}, giveUp, as("no-join")).result(t), kerr.GroupAuthorizationFailed)
		require.ErrorIs(t, c.start(pubsub.Group{}, giveUp, as("no-write")).result(t), kerr.TopicAuthorizationFailed)
		p := c.start(pubsub.Group{}, giveUp, as("all"))
		settle()
		require.NoError(t, p.Err())
		require.Equal(t, 1, p.Status().DeadLetters)
	}, kfake.EnableSASL(), kfake.EnableACLs(), kfake.Superuser("PLAIN", "admin", "secret"),
		kfake.User("PLAIN", "all", "secret", read, join, write), kfake.User("PLAIN", "no-read", "secret", join, write),
		kfake.User("PLAIN", "no-join", "secret", read, write), kfake.User("PLAIN", "no-write", "secret", read, join))
}

// This test uses loopback, because kgo.DialTLSConfig cannot be combined with a dialer.
func TestTLSAndSASL(t *testing.T) {
	certificate, roots := selfSigned(t)
	fake := kfake.MustCluster(kfake.NumBrokers(1), kfake.SeedTopics(1, topic, deadTopic),
		kfake.TLS(&tls.Config{Certificates: []tls.Certificate{certificate}}),
		kfake.EnableSASL(), kfake.Superuser("SCRAM-SHA-512", "billing", "secret"))
	defer fake.Close()
	brokers, trusting := kgo.SeedBrokers(fake.ListenAddrs()...), kgo.DialTLSConfig(&tls.Config{RootCAs: roots})
	login := kgo.SASL(scram.Auth{User: "billing", Pass: "secret"}.AsSha512Mechanism())
	require.NoError(t, newClient(t, brokers, trusting, login).ProduceSync(t.Context(), numbered(0, 1, 1)...).FirstErr())
	errHandled := errors.New("handled")
	consume := func(opts ...kgo.Opt) error {
		ctx, cancel := context.WithCancelCause(t.Context())
		defer cancel(nil)
		return Consume(ctx, topic, pubsub.Group{Name: groupName}, func(context.Context, pubsub.Message) error {
			cancel(errHandled)
			return nil
		}, append(opts, brokers)...)
	}
	require.ErrorIs(t, consume(trusting, login), errHandled)

	var untrusted *tls.CertificateVerificationError
	require.ErrorAs(t, consume(kgo.DialTLSConfig(&tls.Config{RootCAs: x509.NewCertPool()}), login), &untrusted)

	fake.ControlKey(int16(kmsg.SASLAuthenticate), func(r kmsg.Request) (kmsg.Response, error, bool) { // as Kafka refuses a password
		fake.KeepControl()
		response := r.ResponseKind().(*kmsg.SASLAuthenticateResponse)
		response.ErrorCode = kerr.SaslAuthenticationFailed.Code
		return response, nil, true
	})
	err := consume(trusting, login)
	require.ErrorIs(t, err, kerr.SaslAuthenticationFailed)
	require.ErrorContains(t, err, "refuses the credentials")
}

func selfSigned(t *testing.T) (tls.Certificate, *x509.CertPool) {
	public, private, err := ed25519.GenerateKey(nil)
	require.NoError(t, err)
	template := &x509.Certificate{SerialNumber: big.NewInt(1), NotAfter: time.Now().Add(time.Hour), IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)}}
	der, err := x509.CreateCertificate(nil, template, template, public, private)
	require.NoError(t, err)
	parsed, err := x509.ParseCertificate(der)
	require.NoError(t, err)
	roots := x509.NewCertPool()
	roots.AddCert(parsed)
	return tls.Certificate{Certificate: [][]byte{der}, PrivateKey: private}, roots
}

func TestTheDeadLetterTopicCanBeCreatedAgain(t *testing.T) {
	inCluster(t, 1, func(t *testing.T, c *cluster) {
		c.produce(numbered(0, 1, 1)...)
		p := c.start(pubsub.Group{}, giveUp)
		settle()
		require.NoError(t, c.DeleteTopic(deadTopic))
		require.NoError(t, c.CreateTopic(deadTopic, 1, nil))
		c.produce(numbered(1, 1, 1)...)
		time.Sleep(time.Minute)
		require.NoError(t, p.Err())
		require.Len(t, c.readAll(deadTopic), 1)
		require.EqualValues(t, 2, c.committed(0).Offset)
	})
}

func TestTheProblemOfAFetchEndsWithoutANewRecord(t *testing.T) {
	inCluster(t, 1, func(t *testing.T, c *cluster) {
		c.fetchDelay.Store(int64(50 * time.Millisecond))
		c.produce(numbered(0, 1, 1)...)
		p := c.start(pubsub.Group{}, nil, kgo.DisableFetchSessions())
		settle()
		fault := c.Fault(kfake.Fault{Keys: []kmsg.Key{kmsg.Fetch}, Topic: topic, Err: kerr.UnknownServerError, Count: -1})
		time.Sleep(5 * time.Second)
		require.ErrorIs(t, p.Err(), kerr.UnknownServerError)
		fault.Remove()
		time.Sleep(time.Minute)
		require.NoError(t, p.Err())
	})
}

func TestTheProblemOfAWholeTopicEnds(t *testing.T) {
	inCluster(t, 1, func(t *testing.T, c *cluster) {
		c.produce(numbered(0, 1, 1)...)
		p := c.start(pubsub.Group{}, nil, kgo.MetadataMaxAge(5*time.Second))
		settle()
		fault := c.Fault(kfake.Fault{Keys: []kmsg.Key{kmsg.Metadata}, Topic: topic, Err: kerr.UnknownServerError, Count: -1})
		settle()
		require.ErrorIs(t, p.Err(), kerr.UnknownServerError)
		fault.Remove()
		time.Sleep(time.Minute)
		require.NoError(t, p.Err())
	})
}

func TestAMonitorServesOneCallAtATime(t *testing.T) {
	inCluster(t, 1, func(t *testing.T, c *cluster) {
		first := c.start(pubsub.Group{}, nil)
		settle()
		require.ErrorIs(t, c.start(pubsub.Group{}, nil, first.Option()).result(t), pubsub.ErrInvalid)
		require.NoError(t, first.Err())

		require.ErrorIs(t, first.stop(), context.Canceled)
		c.start(pubsub.Group{}, nil, first.Option())
		settle()
		require.NoError(t, first.Err())
	})
}

// The group gives the partitions of such a consumer to no other, because its client still answers.
func TestHandlersThatIgnoreTheirContextAreAProblemIfNoneIsLeft(t *testing.T) {
	for _, concurrent := range []int{2, 40} { // only some requests list the leases of many handlers
		inCluster(t, 1, func(t *testing.T, c *cluster) {
			finish := make(chan struct{})
			unblock := sync.OnceFunc(func() { close(finish) })
			defer unblock()
			p := c.start(pubsub.Group{Concurrent: concurrent, MaxRun: time.Minute, MaxDeliveries: 1}, func(context.Context, pubsub.Message) error {
				<-finish
				return nil
			})
			c.produce(numbered(0, concurrent-1, 100)...)
			time.Sleep(2 * time.Minute)
			require.NoError(t, p.Err(), "one handler is free")

			c.produce(numbered(concurrent-1, 2, 100)...)
			time.Sleep(50 * time.Second)
			require.NoError(t, p.Err(), "one handler is within MaxRun")
			time.Sleep(30 * time.Second)
			require.ErrorContains(t, p.Err(), "no handler is free")

			unblock()
			settle()
			require.NoError(t, p.Err())
			require.Equal(t, numbers(0, concurrent+1), p.sortedNumbers())
		})
	}
}
