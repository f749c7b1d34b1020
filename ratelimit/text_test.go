package ratelimit_test

import (
	"encoding/json"
	"flag"
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/stretchr/testify/assert/yaml"
	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/ratelimit"
)

func ExampleLimit_Set() {
	limit := ratelimit.Per(100, time.Second) // the default
	flags := flag.NewFlagSet("server", flag.ExitOnError)
	flags.Var(&limit, "limit", "requests of each client, such as 100/s")
	_ = flags.Parse([]string{"-limit", "5/min"})
	fmt.Println(limit)
	// Output: 5 per 1m0s
}

func ExampleLimitText() {
	var config struct{ Logins ratelimit.LimitText }
	if err := json.Unmarshal([]byte(`{"Logins": "5/min"}`), &config); err != nil {
		panic(err)
	}
	fmt.Println(config.Logins.Limit())
	// Output: 5 per 1m0s
}

// Programs of earlier releases may have such a struct in their files.
func TestStructThatEmbedsALimitIsReadWhole(t *testing.T) {
	type plan struct {
		ratelimit.Limit
		Burst int
	}
	var got plan
	require.NoError(t, json.Unmarshal([]byte(`{"Events":100,"Period":1000000000,"Burst":5}`), &got))
	require.Equal(t, plan{ratelimit.Per(100, time.Second), 5}, got)
}

func TestLimitIsReadFromText(t *testing.T) {
	for text, want := range map[string]ratelimit.Limit{
		"100/s": ratelimit.Per(100, time.Second), "\uFEFF 100 / Second\r\n": ratelimit.Per(100, time.Second),
		"5/min": ratelimit.Per(5, time.Minute), "5 PER 10 minutes": ratelimit.Per(5, 10*time.Minute),
		"1000 per day": ratelimit.Per(1000, 24*time.Hour), "3/1.5h": ratelimit.Per(3, 90*time.Minute),
		"7/µs": ratelimit.Per(7, time.Microsecond), "Unlimited": ratelimit.Unlimited(),
	} {
		var set ratelimit.Limit
		require.NoError(t, set.Set(text))
		require.Equal(t, want, set, text)
		quoted, err := json.Marshal(map[string]string{"limit": text})
		require.NoError(t, err)
		for _, unmarshal := range []func([]byte, any) error{json.Unmarshal, yaml.Unmarshal} {
			var config struct{ Limit ratelimit.LimitText }
			require.NoError(t, unmarshal(quoted, &config))
			require.Equal(t, want, config.Limit.Limit(), text)
		}
	}
}

func TestInvalidLimitNamesTheCause(t *testing.T) {
	for input, want := range map[string]string{
		`" "`: `such as "100/s"`, `100`: `such as "100/s"`, `[]`: `such as "100/s"`,
		`"100/60"`: "with a unit", `"100/"`: "with a unit", `"1/month"`: "with a unit",
		`"0.5/s"`: "whole number", `"1,000/s"`: "whole number", `"99999999999999999999/s"`: "whole number",
		`"0/s"`: "from 1 to", `"-1/0"`: "from 1 to", `"1/0"`: "Period is 0s", `"1/400d"`: "8760h",
		`{"Events":100,"Period":60}`:   `write "60s"`,
		`{"Events":100,"Period":3600}`: `write "3600s"`,
		`{"Events":100,"Period":0.5}`:  "with a unit",
		`{"Events":100,"Period":"60"}`: "with a unit",
		`{"Events":100,"Burst":5}`:     `unknown field "Burst"`,
	} {
		limit := ratelimit.LimitText(ratelimit.Per(1, time.Hour))
		err := json.Unmarshal([]byte(input), &limit)
		require.ErrorIs(t, err, ratelimit.ErrInvalid, input)
		require.ErrorContains(t, err, want, input)
		require.Equal(t, ratelimit.Per(1, time.Hour), limit.Limit())
	}
}

func TestLimitIsReadFromAnObject(t *testing.T) {
	for input, want := range map[string]ratelimit.Limit{
		`{"Events":100,"Period":1000000000}`: ratelimit.Per(100, time.Second),
		`{"Events":7,"Period":1000}`:         ratelimit.Per(7, time.Microsecond),
		`{"Events":-1,"Period":0}`:           ratelimit.Unlimited(),
		`{"Events":0,"Period":0}`:            {},
		`{"events":100,"period":"1m"}`:       ratelimit.Per(100, time.Minute),
		`{"Events":2,"Period":null}`:         ratelimit.Per(2, time.Hour),
		`""`:                                 {},
		`null`:                               ratelimit.Per(1, time.Hour),
	} {
		limit := ratelimit.LimitText(ratelimit.Per(1, time.Hour))
		require.NoError(t, json.Unmarshal([]byte(input), &limit))
		require.Equal(t, want, limit.Limit(), input)
	}
	var limit ratelimit.LimitText
	require.NoError(t, yaml.Unmarshal([]byte("events: 5\nperiod: 1s"), &limit))
	require.Equal(t, ratelimit.Per(5, time.Second), limit.Limit())
}

func TestLimitReadsItsStringAndItsJSON(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	for range 1000 {
		want := ratelimit.Per(1+random.IntN(1e9), time.Millisecond+time.Duration(random.Int64N(1<<54)>>random.IntN(54)))
		var fromText ratelimit.Limit
		require.NoError(t, fromText.Set(want.String()))
		require.Equal(t, want, fromText)
		object, err := json.Marshal(want)
		require.NoError(t, err)
		text, err := json.Marshal(ratelimit.LimitText(want))
		require.NoError(t, err)
		for _, written := range [][]byte{object, text} {
			var fromJSON ratelimit.LimitText
			require.NoError(t, json.Unmarshal(written, &fromJSON))
			require.Equal(t, want, fromJSON.Limit())
		}
	}
}

func FuzzLimitText(f *testing.F) {
	f.Add("100 per 1.5 days")
	f.Add(`{"Events":1,"Period":"1s"}`)
	f.Fuzz(func(t *testing.T, text string) {
		var limit, again ratelimit.Limit
		if err := new(ratelimit.LimitText).UnmarshalJSON([]byte(text)); err != nil {
			require.ErrorIs(t, err, ratelimit.ErrInvalid)
		}
		if err := limit.Set(text); err != nil {
			require.ErrorIs(t, err, ratelimit.ErrInvalid)
			return
		}
		require.NoError(t, again.Set(limit.String()))
		require.Equal(t, limit, again)
	})
}

func TestPeriodWithoutAUnitIsRefused(t *testing.T) {
	for _, period := range []string{"5", "30", "60", "900", "3600", "86400"} {
		var limit ratelimit.Limit
		require.NoError(t, json.Unmarshal([]byte(`{"Events": 100, "Period": `+period+`}`), &limit))
		_, limiterErr := ratelimit.New(limit, 1)
		_, keyedErr := ratelimit.NewKeyed[string](ratelimit.KeyedConfig{Limit: limit})
		_, windowErr := ratelimit.NewWindow(limit, ratelimit.WindowConfig{})
		for _, err := range []error{limiterErr, keyedErr, windowErr} {
			require.ErrorIs(t, err, ratelimit.ErrInvalid)
			require.ErrorContains(t, err, period+" without a unit means nanoseconds")
			require.ErrorContains(t, err, `"100/`+period+`s"`)
		}
	}
	for _, limit := range []ratelimit.Limit{
		ratelimit.Per(1, time.Second/11574), ratelimit.Per(1, 60*time.Nanosecond), ratelimit.Per(3, 100*time.Nanosecond),
		ratelimit.Per(1000, time.Nanosecond), ratelimit.Per(100, 60*time.Microsecond), ratelimit.Per(100, time.Second/3000),
		ratelimit.Per(1500, 1500*time.Second/1_250_000_000), ratelimit.Per(3, 3*time.Second/80_000),
	} {
		_, err := ratelimit.New(limit, 1)
		require.NoError(t, err)
	}
}
