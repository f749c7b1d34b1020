package kafka

import (
	"context"
	"errors"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"
	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/plain"

	"github.com/parley-go/parley/internal/wait"
	"github.com/parley-go/parley/pubsub"
)

// fetchWaitWith consumes some records, and returns the wait of the latest fetch.
func (c *cluster) fetchWaitWith(opts ...kgo.Opt) time.Duration {
	var millis atomic.Int32
	c.ControlKey(int16(kmsg.Fetch), func(request kmsg.Request) (kmsg.Response, error, bool) {
		c.KeepControl()
		millis.Store(request.(*kmsg.FetchRequest).MaxWaitMillis)
		return nil, nil, false
	})
	c.produce(numbered(0, 3, 1)...)
	p := c.startWithDefaults(pubsub.Group{}, nil, opts...)
	settle()
	require.Equal(c.t, numbers(0, 3), p.numbers())
	require.NoError(c.t, p.Err())
	return time.Duration(millis.Load()) * time.Millisecond
}

func TestTheDefaultFetchWaitIsShortOnlyOnNewBrokers(t *testing.T) {
	if *oldRequests {
		t.Skip("the test chooses the versions")
	}
	for name, test := range map[string]struct {
		versions *kversion.Versions
		opts     []kgo.Opt
		want     time.Duration
	}{
		"3.7":              {kversion.V3_7_0(), nil, maxFetchWait},
		"3.7, with a wait": {kversion.V3_7_0(), []kgo.Opt{kgo.FetchMaxWait(shortFetchWait)}, shortFetchWait},
		"3.9":              {kversion.V3_9_0(), nil, shortFetchWait},
		"4.1":              {kversion.V4_1_0(), nil, shortFetchWait},
	} {
		t.Run(name, func(t *testing.T) {
			inCluster(t, 1, func(t *testing.T, c *cluster) {
				require.Equal(t, test.want, c.fetchWaitWith(test.opts...))
			}, kfake.MaxVersions(test.versions))
		})
	}
}

// admitOldBrokers sets the metadata.version of Kafka 3.8, as during an upgrade.
func (c *cluster) admitOldBrokers() {
	request := kmsg.NewPtrUpdateFeaturesRequest()
	request.FeatureUpdates = []kmsg.UpdateFeaturesRequestFeatureUpdate{{Feature: "metadata.version", MaxVersionLevel: 20, UpgradeType: 3}}
	response, err := request.RequestWith(c.t.Context(), c.client())
	require.NoError(c.t, err)
	require.Zero(c.t, response.ErrorCode)
}

func TestNewBrokersGetTheShortFetchWaitBeforeTheUpgradeIsFinalized(t *testing.T) {
	inCluster(t, 1, func(t *testing.T, c *cluster) {
		c.admitOldBrokers()
		require.Equal(t, shortFetchWait, c.fetchWaitWith())
	})
}

func TestOneOldBrokerKeepsTheFetchWaitLong(t *testing.T) {
	inCluster(t, 1, func(t *testing.T, c *cluster) {
		c.admitOldBrokers()
		versions, err := kmsg.NewPtrApiVersionsRequest().RequestWith(t.Context(), c.client())
		require.NoError(t, err)
		for i, k := range versions.ApiKeys {
			if k.ApiKey == kmsg.Fetch.Int16() {
				versions.ApiKeys[i].MaxVersion = 16
			}
		}
		c.ControlKey(int16(kmsg.ApiVersions), func(kmsg.Request) (kmsg.Response, error, bool) {
			c.KeepControl()
			return versions, nil, c.CurrentNode() == 2
		})
		require.Equal(t, maxFetchWait, c.fetchWaitWith())
	})
}

// slowDialAfterTheLookups delays the third dial. The first two are for the lookups of the topics.
func (c *cluster) slowDialAfterTheLookups() kgo.Opt {
	var dials atomic.Int32
	return kgo.Dialer(func(ctx context.Context, network, address string) (net.Conn, error) {
		if dials.Add(1) == 3 && !wait.Slept(ctx, 2*versionsTimeout) {
			return nil, ctx.Err()
		}
		return c.network.DialContext(ctx, network, address)
	})
}

func TestOneSilentBrokerKeepsTheFetchWaitLongIfItMayBeOld(t *testing.T) {
	inCluster(t, 1, func(t *testing.T, c *cluster) {
		c.admitOldBrokers()
		require.Equal(t, maxFetchWait, c.fetchWaitWith(c.slowDialAfterTheLookups()))
	})
}

func TestTheChoiceOfTheFetchWaitDoesNotWaitForASilentBroker(t *testing.T) {
	inCluster(t, 1, func(t *testing.T, c *cluster) {
		require.Equal(t, shortFetchWait, c.fetchWaitWith(c.slowDialAfterTheLookups()))
	}, kfake.MaxVersions(kversion.V3_9_0()))
	if *oldRequests {
		return // the flag replaces the versions
	}
	inCluster(t, 1, func(t *testing.T, c *cluster) {
		p := c.startWithDefaults(pubsub.Group{}, nil, c.slowDialAfterTheLookups())
		time.Sleep(versionsTimeout / 2)
		require.Contains(t, p.logged(), "using the long wait")
	}, kfake.MaxVersions(kversion.V3_7_0()))
}

func TestHooksSeeOneClientWithTheLongWaitOnOldBrokers(t *testing.T) {
	inCluster(t, 1, func(t *testing.T, c *cluster) {
		var clients clientCounter
		require.Equal(t, maxFetchWait, c.fetchWaitWith(kgo.WithHooks(&clients)))
		require.EqualValues(t, 1, clients)
	}, kfake.MaxVersions(kversion.V3_7_0()))
}

// A closingLogin ends with its client, as a login to Kerberos can.
type closingLogin struct {
	sasl.Mechanism
	isClosed atomic.Bool
}

func (l *closingLogin) Close() { l.isClosed.Store(true) }

func (l *closingLogin) Authenticate(ctx context.Context, host string) (sasl.Session, []byte, error) {
	if l.isClosed.Load() {
		return nil, nil, errors.New("the login is closed")
	}
	return l.Mechanism.Authenticate(ctx, host)
}

func TestALoginThatEndsWithItsClientWorksOnOldBrokers(t *testing.T) {
	inCluster(t, 1, func(t *testing.T, c *cluster) {
		login := plain.Auth{User: "admin", Pass: "secret"}.AsMechanism()
		require.NoError(t, c.client(kgo.SASL(login)).ProduceSync(t.Context(), numbered(0, 1, 1)...).FirstErr())
		p := c.startWithDefaults(pubsub.Group{}, nil, kgo.SASL(&closingLogin{Mechanism: login}))
		settle()
		require.NoError(t, p.Err())
		require.Equal(t, []int{0}, p.numbers())
	}, kfake.MaxVersions(kversion.V3_7_0()), kfake.EnableSASL(), kfake.Superuser("PLAIN", "admin", "secret"))
}
