package configtext_test

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/parley-go/parley/internal/configtext"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func TestParseDuration(t *testing.T) {
	for text, want := range map[string]time.Duration{
		"0": 0, " 5 S\r\n": 5 * time.Second, "\uFEFF1.5 days": 36 * time.Hour, "1h30min": 90 * time.Minute, "2µs": 2000,
	} {
		got, err := configtext.ParseDuration(text)
		require.NoError(t, err)
		require.Equal(t, want, got, text)
	}
	for _, text := range []string{"", "5", "s", "1 5s", "1h1d", "1 month", "200000d"} {
		_, err := configtext.ParseDuration(text)
		require.ErrorContains(t, err, "with a unit", text)
	}
}

func TestParseDurationReadsEveryString(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	for range 2000 {
		want := time.Duration(random.Int64() >> random.IntN(63))
		got, err := configtext.ParseDuration(want.String())
		require.NoError(t, err)
		require.Equal(t, want, got)
	}
}

func TestSettings(t *testing.T) {
	var wait time.Duration
	var factor float64
	apply := func(text string) error {
		head, settings := configtext.Split(text)
		require.Equal(t, "two words", head)
		return configtext.Apply(settings, configtext.Duration("max-wait", &wait), configtext.Number("factor", &factor))
	}
	require.NoError(t, apply("two  words(MaxWait = 5 s, factor=1.5,)\n"))
	require.Equal(t, 5*time.Second, wait)
	require.InDelta(t, 1.5, factor, 0)
	for text, want := range map[string]string{
		"factor=1,5":          `factor: "1 5" is not a number`,
		"factor= max-wait=1s": `factor: "" is not a number`,
		"factor==1":           `factor: "" is not a number`,
		"factor=1 FACTOR=2":   "factor is set twice",
		"wait=1s":             `unknown setting "wait": must be max-wait or factor`,
	} {
		require.ErrorContains(t, apply("two words "+text), want)
	}
}

func FuzzSplit(f *testing.F) {
	f.Add("a b=1s, c = 2 = =")
	f.Fuzz(func(t *testing.T, text string) {
		head, settings := configtext.Split(text)
		require.NotContains(t, head, "=")
		for _, setting := range settings {
			require.Contains(t, setting, "=")
		}
	})
}
