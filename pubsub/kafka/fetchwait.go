package kafka

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/parley-go/parley/internal/contexterror"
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
	// versionsTimeout limits how long a silent broker delays the start.
	versionsTimeout = time.Second
)

// errNeedsLongWait ends a member before it joins the group, so that one with maxFetchWait follows.
var errNeedsLongWait = errors.New("not all brokers have confirmed the API versions of Kafka 3.9")

// checkFetchWait returns errNeedsLongWait unless a wait is chosen, all brokers allow the short one,
// or a hook tracks the client.
func (m *member) checkFetchWait() error {
	if m.fetchWait != 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(m.stopping, versionsTimeout)
	defer cancel()
	brokers := m.client.DiscoveredBrokers()
	allowed := make([]bool, len(brokers))
	var requests sync.WaitGroup
	for i, broker := range brokers {
		requests.Go(func() { allowed[i] = m.allowsShortWait(ctx, broker) })
	}
	requests.Wait()
	if m.stopping.Err() != nil {
		return contexterror.Of(m.stopping)
	}
	if len(allowed) > 0 && !slices.Contains(allowed, false) {
		return nil
	}
	hooks, _ := m.client.OptValue(kgo.WithHooks).([]kgo.Hook)
	if !slices.ContainsFunc(hooks, tracksClient) {
		return errNeedsLongWait
	}
	m.Logger.WarnContext(ctx, "kafka: keeping the short wait for fetches because of a hook: with tiered storage, set kgo.FetchMaxWait to 500 ms", "reason", errNeedsLongWait)
	return nil
}

// tracksClient reports whether a hook of the caller would notice that the client is replaced. One
// that registers metrics may then panic.
func tracksClient(hook kgo.Hook) bool {
	switch hook.(type) {
	case *retryingDialer:
		return false
	case kgo.HookNewClient, kgo.HookClientClosed:
		return true
	}
	return false
}

func (m *member) allowsShortWait(ctx context.Context, broker *kgo.Broker) bool {
	software := m.client.OptValues(kgo.SoftwareNameAndVersion) // Kafka refuses a request without them
	request := kmsg.NewPtrApiVersionsRequest()
	request.ClientSoftwareName, _ = software[0].(string)
	request.ClientSoftwareVersion, _ = software[1].(string)
	response, err := request.RequestWith(ctx, broker)
	return err == nil && slices.ContainsFunc(response.ApiKeys, func(k kmsg.ApiVersionsResponseApiKey) bool {
		return k.ApiKey == kmsg.Fetch.Int16() && k.MaxVersion >= shortWaitVersion
	})
}
