package kafka

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl"

	"github.com/parley-go/parley/transport"
)

// Kafka holds a fetch of quiet partitions for kgo.FetchMaxWait, and a resumed partition waits for
// it. The client can neither end that fetch nor change the wait.
const (
	shortFetchWait = 50 * time.Millisecond
	maxFetchWait   = 500 * time.Millisecond
)

const (
	// shortWaitVersion came with Kafka 3.9. Brokers with an earlier version of Fetch may cancel each
	// read from tiered storage at the end of the wait (KAFKA-15776).
	shortWaitVersion = 17
	// shortWaitLevel is the metadata.version of Kafka 3.9. A cluster that has it admits no older broker.
	shortWaitLevel = 21
	// versionsTimeout limits how long a silent broker delays the start.
	versionsTimeout = time.Second
)

// errNeedsLongWait ends a member before it joins the group, so that one with maxFetchWait follows.
var errNeedsLongWait = errors.New("not all brokers have confirmed the API versions of Kafka 3.9")

// newClient returns a client with the chosen wait. Without one, it tries the short wait only if another
// client can follow. Options are opaque, so that takes a first client, which has not connected yet.
func (m *member) newClient(ctx context.Context) (*kgo.Client, error) {
	hasPartitions := func() bool { return len(m.window.partitionIDs()) > 0 }
	client, err := newRetryingClient(m.clientOptions(ctx, cmp.Or(m.fetchWait, maxFetchWait)), hasPartitions)
	if err != nil || m.fetchWait != 0 || !canReplace(client) {
		return client, err
	}
	client.Close()
	return newRetryingClient(m.clientOptions(ctx, shortFetchWait), hasPartitions)
}

// checkFetchWait returns errNeedsLongWait if the client tries the short wait, and not all brokers allow it.
func (m *member) checkFetchWait() error {
	if m.fetchWait != 0 || !canReplace(m.client) {
		return nil
	}
	ctx, cancel := context.WithTimeout(m.stopping, versionsTimeout)
	defer cancel()
	isAllowed := m.clusterAllowsShortWait(ctx)
	if m.stopping.Err() != nil {
		return transport.ContextError(m.stopping)
	}
	if isAllowed {
		return nil
	}
	return errNeedsLongWait
}

// clusterAllowsShortWait first asks a broker that has a connection, because the others may be silent or far.
// It asks all brokers only if the metadata.version of the cluster is below that of Kafka 3.9, or missing.
func (m *member) clusterAllowsShortWait(ctx context.Context) bool {
	versions := m.versionsOf(ctx, m.client.Broker(int(m.reached.Load())))
	if !allowsShortWait(versions) {
		return false
	}
	if excludesOldBrokers(versions) {
		return true
	}
	brokers := m.client.DiscoveredBrokers()
	allowed := make([]bool, len(brokers))
	var requests sync.WaitGroup
	for i, broker := range brokers {
		requests.Go(func() { allowed[i] = allowsShortWait(m.versionsOf(ctx, broker)) })
	}
	requests.Wait()
	return len(allowed) > 0 && !slices.Contains(allowed, false)
}

// canReplace reports whether the options of the caller still work after a client is closed. A hook
// that registers metrics may panic for a second client, and a login to Kerberos may end with the first.
func canReplace(client *kgo.Client) bool {
	hooks, _ := client.OptValue(kgo.WithHooks).([]kgo.Hook)
	mechanisms, _ := client.OptValue(kgo.SASL).([]sasl.Mechanism)
	return !slices.ContainsFunc(hooks, tracksClient) && !slices.ContainsFunc(mechanisms, endsWithClient)
}

func endsWithClient(mechanism sasl.Mechanism) bool {
	_, isClosing := mechanism.(sasl.ClosingMechanism)
	return isClosing
}

func tracksClient(hook kgo.Hook) bool {
	switch hook.(type) {
	case *retryingDialer:
		return false
	case kgo.HookNewClient, kgo.HookClientClosed:
		return true
	}
	return false
}

// versionsOf returns an empty response if the broker does not answer.
func (m *member) versionsOf(ctx context.Context, broker *kgo.Broker) *kmsg.ApiVersionsResponse {
	software := m.client.OptValues(kgo.SoftwareNameAndVersion) // Kafka refuses a request without them
	request := kmsg.NewPtrApiVersionsRequest()
	request.ClientSoftwareName, _ = software[0].(string)
	request.ClientSoftwareVersion, _ = software[1].(string)
	response, err := request.RequestWith(ctx, broker)
	if err != nil {
		return kmsg.NewPtrApiVersionsResponse()
	}
	return response
}

func allowsShortWait(versions *kmsg.ApiVersionsResponse) bool {
	return slices.ContainsFunc(versions.ApiKeys, func(k kmsg.ApiVersionsResponseApiKey) bool {
		return k.ApiKey == kmsg.Fetch.Int16() && k.MaxVersion >= shortWaitVersion
	})
}

// excludesOldBrokers is false with ZooKeeper, and until an upgrade to Kafka 3.9 or later is finalized.
func excludesOldBrokers(versions *kmsg.ApiVersionsResponse) bool {
	return slices.ContainsFunc(versions.FinalizedFeatures, func(f kmsg.ApiVersionsResponseFinalizedFeature) bool {
		return f.Name == "metadata.version" && f.MaxVersionLevel >= shortWaitLevel
	})
}
