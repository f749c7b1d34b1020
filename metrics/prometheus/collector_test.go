package metrics_test

import (
	"bytes"
	"context"
	"errors"
	"flag"
	"hash/crc32"
	"iter"
	"os"
	"reflect"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/testutil"
	"github.com/prometheus/common/expfmt"
	"github.com/prometheus/common/model"
	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/parley-go/parley/breaker"
	"github.com/parley-go/parley/gossip"
	"github.com/parley-go/parley/lb"
	metrics "github.com/parley-go/parley/metrics/prometheus"
	"github.com/parley-go/parley/quorum"
	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/ratelimit"
	"github.com/parley-go/parley/ratelimit/shared"
	"github.com/parley-go/parley/retry"
	"github.com/parley-go/parley/transport/tcp"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

var update = flag.Bool("update", false, "write testdata/metrics.txt and METRICS.md")

// stats is a source whose Stats have a different number in each field.
type stats[T any] struct{}

func (stats[T]) Stats() (s T) {
	fill("", reflect.ValueOf(&s).Elem())
	return s
}

// status is a source with Stats and Status.
type status[S, T any] struct{ stats[T] }

func (status[S, T]) Status() (s S) {
	fill("", reflect.ValueOf(&s).Elem())
	return s
}

// fill gives every field a number that depends on its name, so that a new field changes no other.
func fill(name string, v reflect.Value) {
	number := int64(crc32.ChecksumIEEE([]byte(name)) % 10_000)
	switch v.Kind() {
	case reflect.Int, reflect.Int64:
		v.SetInt(number)
	case reflect.Uint64:
		v.SetUint(uint64(number))
	case reflect.Float64:
		v.SetFloat(float64(number))
	case reflect.Bool:
		v.SetBool(true)
	case reflect.String:
		v.SetString("some " + name)
	case reflect.Struct:
		for i := range v.NumField() {
			if field := v.Type().Field(i); field.IsExported() { // a time.Time stays zero
				fill(field.Name, v.Field(i))
			}
		}
	case reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 1, 1))
		fill(name, v.Index(0))
	}
}

type leader struct {
	status[raft.Status, raft.Stats]
}

func (l leader) Status() raft.Status {
	s := l.status.Status()
	s.Role, s.Failure = "leader", errors.New("disk is full")
	return s
}

func (leader) DiskSpace() (free, total uint64, err error) { return 1 << 30, 1 << 31, nil }

func (leader) CheckAvailable(context.Context) error { return nil }

func (leader) Health(context.Context) (h raft.Health, _ error) {
	h.Members = []raft.MemberHealth{{Node: "measured", Release: "v1", ClockOffset: time.Second}, {Node: "silent"}}
	return h, nil
}

type withTLS struct{ stats[tcp.Stats] }

func (withTLS) Certificate() tcp.CertificateStatus {
	return tcp.CertificateStatus{NotAfter: time.Unix(5e9, 0), AuthorityNotAfter: time.Unix(6e9, 0)}
}

type backends struct{ stats[lb.Stats] }

func (backends) Backends() iter.Seq[lb.Status] {
	return func(yield func(lb.Status) bool) {
		yield(lb.Status{Backend: lb.Backend{Name: "10.0.0.1:80"}, InFlight: 1, Latency: 2 * time.Second, Success: 0.5})
		yield(lb.Status{Backend: lb.Backend{Name: "10.0.0.2:80"}, State: lb.Ejected})
	}
}

type subscription struct{}

func (subscription) Dropped() uint64 { return 1 }

type redisLimit struct{}

func (redisLimit) Undecided() uint64 { return 2 }

// text returns the metrics as Prometheus gets them. It fails if a parser does not understand them, or
// if they break the conventions.
func text(t *testing.T, c prometheus.Collector) string {
	registry := prometheus.NewPedanticRegistry()
	require.NoError(t, registry.Register(c))
	problems, err := testutil.GatherAndLint(registry)
	require.NoError(t, err)
	require.Empty(t, problems)
	families, err := registry.Gather()
	require.NoError(t, err)
	var out bytes.Buffer
	for _, family := range families {
		_, err := expfmt.MetricFamilyToText(&out, family)
		require.NoError(t, err)
	}
	parser := expfmt.NewTextParser(model.LegacyValidation)
	parsed, err := parser.TextToMetricFamilies(bytes.NewReader(out.Bytes()))
	require.NoError(t, err)
	require.Len(t, parsed, len(families))
	return out.String()
}

// connections has the method of a grpclb.Builder.
type connections struct{ balancer *lb.Balancer }

func (c connections) Balancers() iter.Seq2[string, *lb.Balancer] {
	return func(yield func(string, *lb.Balancer) bool) {
		if yield("dns:///profiles", c.balancer) {
			yield("dns:///profiles", c.balancer)
		}
	}
}

// filledCollector returns a collector with the sources of the golden file.
func filledCollector(t *testing.T) *metrics.Collector {
	keyed, err := breaker.NewKeyed[string](breaker.KeyedConfig{})
	require.NoError(t, err)
	require.NoError(t, keyed.Get("10.0.0.1:80").SetMode(breaker.ForceOpen))
	keyed.Get("10.0.0.2:80")
	balancer, err := lb.New(lb.Config{})
	require.NoError(t, err)

	c := metrics.New()
	require.NoError(t, c.Add("service",
		stats[breaker.Stats]{}, stats[breaker.BulkheadStats]{}, backends{}, stats[retry.BudgetStats]{}, stats[retry.DeduplicateStats]{},
		stats[ratelimit.KeyedStats]{}, stats[shared.Stats]{}, leader{}, withTLS{}, status[quorum.Status, quorum.Stats]{},
		status[gossip.Status, struct{}]{}, subscription{}, fixedLog{},
	))
	require.NoError(t, c.Add("other", keyed, redisLimit{}, stats[breaker.AdaptiveStats]{}, connections{balancer}))
	return c
}

// The numbers in the golden file show which field each metric comes from.
func TestAllMetrics(t *testing.T) {
	got := text(t, filledCollector(t))
	if *update {
		require.NoError(t, os.WriteFile("testdata/metrics.txt", []byte(got), 0o600))
	}
	want, err := os.ReadFile("testdata/metrics.txt")
	require.NoError(t, err)
	require.Equal(t, string(want), got, "if the change is intended, run the test with -update")
}

func TestAddErrors(t *testing.T) {
	budget, err := retry.NewBudget(retry.BudgetConfig{})
	require.NoError(t, err)
	c := metrics.New()
	require.ErrorIs(t, c.Add("a", budget, 7), metrics.ErrInvalid)
	require.Empty(t, text(t, c), "none of the sources is added")
	require.NoError(t, c.Add("a", budget))
	require.ErrorIs(t, c.Add("a", budget), metrics.ErrInvalid)
	require.NoError(t, c.Add("b", budget))
	require.ErrorIs(t, c.Add("c", nil), metrics.ErrInvalid)
	require.ErrorContains(t, c.Add("c", (*breaker.Breaker)(nil)), "nil *breaker.Breaker")
	c.Remove("a")
	require.NoError(t, c.Add("a", budget))
}

// Names from the network can have any bytes.
func TestInvalidText(t *testing.T) {
	b, err := lb.New(lb.Config{}, lb.Backend{Name: "\xff\n\""})
	require.NoError(t, err)
	c := metrics.New()
	require.NoError(t, c.Add("\xff", b))
	c.Storage("\xff", raft.NewMemoryStorage())
	c.Proposer("\xff", nil)
	require.Contains(t, text(t, c), `backend="�ff\n\""`)
}

func TestRemoveAlsoRemovesLatencies(t *testing.T) {
	c := metrics.New()
	c.Storage("orders", raft.NewMemoryStorage())
	require.NotEmpty(t, text(t, c))
	c.Remove("orders")
	require.Empty(t, text(t, c))
}
