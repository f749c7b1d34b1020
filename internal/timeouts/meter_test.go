package timeouts_test

import (
	"context"
	"io"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/parley-go/parley/internal/timeouts"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// A phase has the same events in each of its seconds.
type phase struct {
	seconds, successes, failures int
	err                          error
	progress                     bool
}

func (p phase) recordSecond(m *timeouts.Meter) {
	for range p.failures {
		m.Begin(context.Background()).End(p.err)
	}
	for range p.successes {
		m.Begin(context.Background()).End(nil)
	}
	if p.progress {
		m.RecordProgress()
	}
}

func TestOnlyLastingTimeoutsOfAWorkingStoreAreAnOverload(t *testing.T) {
	timeout := context.DeadlineExceeded
	healthy, burst := phase{10, 100, 0, nil, true}, phase{14, 0, 100, timeout, true}
	collapse, outage := phase{60, 0, 100, timeout, true}, phase{602, 0, 100, timeout, false}
	for name, test := range map[string]struct {
		phases      []phase
		first, last int // seconds with a report
	}{
		"a collapse":            {[]phase{collapse, healthy}, 20, 64},
		"no calls afterwards":   {[]phase{collapse, {seconds: 60}}, 20, 64},
		"an outage afterwards":  {[]phase{collapse, outage}, 20, 360},
		"clients that hang up":  {[]phase{{3600, 0, 2, context.Canceled, true}}, 20, 3600},
		"a quarter of writes":   {[]phase{{60, 75, 25, timeout, false}}, 20, 60},
		"less than a quarter":   {phases: []phase{{60, 76, 24, timeout, true}}},
		"one impatient caller":  {phases: []phase{{60, 0, 1, timeout, true}}},
		"other errors":          {phases: []phase{{60, 0, 100, io.EOF, true}}},
		"bursts":                {phases: []phase{burst, healthy, burst, healthy}},
		"an outage and its end": {phases: []phase{{1, 100, 1, timeout, true}, outage, healthy}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var m timeouts.Meter
				second := 0
				for _, p := range test.phases {
					for range p.seconds {
						p.recordSecond(&m)
						time.Sleep(time.Second)
						second++
						require.Equal(t, second >= test.first && second <= test.last, m.Reason() != "", "second %d", second)
					}
				}
			})
		})
	}
}
