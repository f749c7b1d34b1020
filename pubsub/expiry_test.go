package pubsub

import (
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/transport/sim"
)

const letterAge = time.Hour

// withExpiry runs a test whose clock is well after the year 2000.
func withExpiry(t *testing.T, config LogConfig, test func(*testing.T, *fixture)) {
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(25 * 365 * 24 * time.Hour)
		config.MaxDeadLetterAge = letterAge
		f := newFixture(t, 1, config)
		defer func() { _ = f.Close() }()
		test(t, f)
	})
}

func (f *fixture) addDeadLetters(n int) {
	f.t.Helper()
	_, err := f.AppendBatch(f.t.Context(), "t", make([]Record, n))
	require.NoError(f.t, err)
	f.consumeBriefly(Group{Concurrent: 1000}, failWith(errPoison))
}

// writeProgress makes the group write a record with the present time.
func (f *fixture) writeProgress() {
	f.add(1, "")
	f.consumeBriefly(Group{}, succeed)
}

func (f *fixture) wantLettersAfter(d time.Duration, want int) {
	f.t.Helper()
	time.Sleep(d)
	require.Equal(f.t, want, f.status().DeadLetters)
}

func TestDeadLettersStayByDefault(t *testing.T) {
	withLog(t, LogConfig{MaxAge: time.Hour}, func(_ *testing.T, f *fixture) {
		f.addDeadLetters(1)
		f.wantLettersAfter(10*time.Hour, 1)
	})
}

func TestDeadLettersExpireAndAreCountedAndLogged(t *testing.T) {
	var logged strings.Builder
	withExpiry(t, LogConfig{Logger: slog.New(slog.NewTextHandler(&logged, nil))}, func(t *testing.T, f *fixture) {
		f.addDeadLetters(maxExpiryStep + 1)
		time.Sleep(letterAge / 2)
		f.addDeadLetters(1)
		f.wantLettersAfter(letterAge/2-time.Second, maxExpiryStep+2)
		f.wantLettersAfter(letterAge/4, 1)
		require.Equal(t, maxExpiryStep+1, f.status().ExpiredDeadLetters)
		f.crashAndReopen()
		require.Len(t, f.deadLetters(), 1)
	})
	require.Contains(t, logged.String(), `dead letters expired" topic=t group=g messages=1025`)
}

func TestAgeOfADeadLetterCountsFromItsLatestFailure(t *testing.T) {
	withExpiry(t, LogConfig{}, func(t *testing.T, f *fixture) {
		f.addDeadLetters(1)
		time.Sleep(letterAge / 2)
		require.NoError(t, f.deadLetters()[0].Redeliver(t.Context()))
		time.Sleep(3 * letterAge)
		require.Equal(t, []string{"1/1"}, f.consumeBriefly(Group{}, failWith(errPoison)))
		f.status()
		f.crashAndReopen()
		f.wantLettersAfter(letterAge-time.Second, 1)
		f.wantLettersAfter(letterAge/4, 0)
	})
}

func TestExpiryEndsTheStopAtMaxDeadLetters(t *testing.T) {
	withExpiry(t, LogConfig{MaxDeadLetters: 2}, func(t *testing.T, f *fixture) {
		f.addDeadLetters(2)
		f.add(1, "healthy")
		w := startWorker(f.Log, Group{Lease: time.Hour}, succeed)
		defer w.stop()
		require.Empty(t, w.after(letterAge-time.Second))
		require.Equal(t, []string{"3/1"}, w.after(letterAge/4))
	})
}

func TestExpiryEndsTheStopAtMaxDeadLettersDespiteRestarts(t *testing.T) {
	for name, uptime := range map[string]time.Duration{"always up": letterAge / 4, "up for a second": time.Second} {
		t.Run(name, func(t *testing.T) {
			withExpiry(t, LogConfig{MaxDeadLetters: 2}, func(t *testing.T, f *fixture) {
				f.addDeadLetters(2)
				f.add(1, "healthy")
				var handled []string
				for start := 1; start <= 6; start++ {
					require.NoError(t, f.Close())
					time.Sleep(letterAge/4 - uptime)
					require.NoError(t, f.reopen())
					w := startWorker(f.Log, Group{Lease: time.Hour}, succeed)
					handled = append(handled, w.after(uptime)...)
					w.stop()
					if start <= 3 {
						require.Empty(t, handled)
					}
				}
				require.Equal(t, []string{"3/1"}, handled)
			})
		})
	}
}

func TestDeadLettersExpireDespiteFrequentRestarts(t *testing.T) {
	withExpiry(t, LogConfig{}, func(_ *testing.T, f *fixture) {
		f.addDeadLetters(maxExpiryStep + 1)
		for range 6 {
			f.wantLettersAfter(letterAge/6-time.Second, maxExpiryStep+1)
			f.crashAndReopen()
		}
		f.wantLettersAfter(letterAge/6, 0)
	})
}

func TestDeadLettersExpireOnAFullDisk(t *testing.T) {
	withExpiry(t, LogConfig{}, func(t *testing.T, f *fixture) {
		f.addDeadLetters(10)
		f.disk.SetCapacity(f.disk.Used() + 128<<10)
		for f.tryAdd("") == nil {
		}
		f.wantLettersAfter(letterAge-time.Second, 10)
		f.wantLettersAfter(letterAge/4, 0)
		f.consumeBriefly(Group{}, succeed)
		require.Zero(t, f.status().Unsettled())
	})
}

func TestWrongClockExpiresNoDeadLetterEarly(t *testing.T) {
	const year = 365 * 24 * time.Hour
	for name, c := range map[string]struct {
		atAppend, atFailure, atLastWrite, atOpen, afterOpen time.Duration // the errors of the clock
		downtime                                            time.Duration
		keepsRunning                                        bool
	}{
		"jumps ahead":                 {afterOpen: year, keepsRunning: true},
		"jumps back":                  {afterOpen: -year, keepsRunning: true},
		"is corrected while open":     {atAppend: -year, atFailure: -year, keepsRunning: true},
		"jumps ahead after the start": {afterOpen: year},
		"is ahead from the start":     {atOpen: year, afterOpen: year},
		"is behind from the start":    {atOpen: -year, afterOpen: -year},
		"was ahead at the last write": {atLastWrite: year},
		"was ahead at the failure":    {atFailure: year},
		"was behind at the failure":   {atFailure: -year},
		"was not set":                 {atAppend: -55 * year, atFailure: -55 * year},
		"is right after a downtime":   {downtime: year},
	} {
		t.Run(name, func(t *testing.T) {
			withExpiry(t, LogConfig{}, func(t *testing.T, f *fixture) {
				f.clockError.Store(int64(c.atAppend))
				f.add(1, "")
				f.clockError.Store(int64(c.atFailure))
				f.consumeBriefly(Group{}, failWith(errPoison))
				f.status()
				f.clockError.Store(int64(c.atLastWrite))
				f.writeProgress()
				if !c.keepsRunning {
					require.NoError(t, f.Close())
					time.Sleep(c.downtime)
					f.clockError.Store(int64(c.atOpen))
					require.NoError(t, f.reopen())
				}
				f.clockError.Store(int64(c.afterOpen))
				f.wantLettersAfter(letterAge-time.Second, 1)
				f.wantLettersAfter(letterAge/4, 0)
			})
		})
	}
}

func TestDeadLetterFromTheFutureDoesNotKeepLaterOnes(t *testing.T) {
	withExpiry(t, LogConfig{}, func(t *testing.T, f *fixture) {
		f.clockError.Store(int64(1000 * time.Hour))
		f.addDeadLetters(1)
		f.status()
		f.clockError.Store(0)
		f.addDeadLetters(1)
		f.wantLettersAfter(letterAge*3/4, 2)
		f.writeProgress()
		f.crashAndReopen()
		f.wantLettersAfter(letterAge/2, 1)
		require.EqualValues(t, 1, f.deadLetters()[0].Offset)
	})
}

func TestClientGetsTheCountOfExpiredDeadLetters(t *testing.T) {
	withCluster(t, sim.Config{}, func(t *testing.T, c *cluster) {
		c.addDeadLetters(2)
		c.config.MaxDeadLetterAge = time.Second
		c.crashBroker(0)
		time.Sleep(2 * time.Second)
		status, err := c.connect("a").Status(t.Context(), "t", "g")
		require.NoError(t, err)
		require.Equal(t, 2, status.ExpiredDeadLetters)
	})
}
