package retry

import (
	"errors"
	"fmt"
	"math"
	"net/http"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

var noon = time.Date(2026, 3, 1, 12, 0, 0, 0, time.UTC)

func httpDate(t time.Time) string { return t.UTC().Format(http.TimeFormat) }

func TestParseRetryAfter(t *testing.T) {
	const invalid = -1
	for field, want := range map[string]time.Duration{
		"0":                                  0,
		"1":                                  time.Second,
		" 120\t":                             2 * time.Minute,
		"007":                                7 * time.Second,
		"9223372036":                         9223372036 * time.Second,
		"9223372037":                         math.MaxInt64, // more seconds than fit into a Duration
		"99999999999999999999999":            math.MaxInt64,
		"-5":                                 invalid,
		"+5":                                 invalid,
		"1.5":                                1500 * time.Millisecond,
		"2.0":                                2 * time.Second,
		"9223372037.5":                       math.MaxInt64,
		"1.5m":                               invalid,
		"-1.5":                               invalid,
		"1e3":                                invalid,
		"0x10":                               invalid,
		"":                                   invalid,
		"soon":                               invalid,
		"5, 6":                               invalid,
		"٣":                                  invalid,
		httpDate(noon.Add(90 * time.Second)): 90 * time.Second,
		httpDate(noon):                       0,
		httpDate(noon.Add(-time.Hour)):       0,
		"Fri, 31 Dec 9999 23:59:59 GMT":      math.MaxInt64,
		"Mon, 01 Jan 0001 00:00:00 GMT":      0,
		"Sunday, 01-Mar-26 12:01:00 GMT":     time.Minute, // RFC 850
		"Sun Mar  1 12:01:00 2026":           time.Minute, // asctime
		"Sun, 01 Mar 2026 12:01:00 UTC":      time.Minute, // time.RFC1123
		"Sun, 01 Mar 2026 12:01:00 CST":      invalid,     // several zones have this name
		"Sun, 32 Mar 2026 12:01:00 GMT":      invalid,
	} {
		wait, ok := parseRetryAfter(field, "", noon)
		if want == invalid {
			require.False(t, ok, "%q gave %v", field, wait)
			continue
		}
		require.True(t, ok, "%q", field)
		require.Equal(t, want, wait, "%q", field)
	}
}

func TestParseRetryAfterUsesTheClockOfTheServer(t *testing.T) {
	wait, ok := parseRetryAfter(httpDate(noon.Add(time.Minute)), httpDate(noon), noon.Add(-1000*time.Hour))
	require.True(t, ok)
	require.Equal(t, time.Minute, wait)
	wait, ok = parseRetryAfter(noon.Add(time.Minute).Format(time.RFC1123), noon.Format(time.RFC1123), noon.Add(time.Hour))
	require.True(t, ok)
	require.Equal(t, time.Minute, wait)
	wait, ok = parseRetryAfter(httpDate(noon.Add(time.Minute)), "garbage", noon)
	require.True(t, ok)
	require.Equal(t, time.Minute, wait)
}

func FuzzParseRetryAfter(f *testing.F) {
	for _, seed := range []string{"1", "-1", "99999999999999999999", httpDate(noon), "Sunday, 01-Mar-26 12:01:00 GMT", "", "1;2"} {
		f.Add(seed, httpDate(noon))
	}
	f.Fuzz(func(t *testing.T, field, date string) {
		wait, ok := parseRetryAfter(field, date, noon)
		if wait < 0 || !ok && wait != 0 {
			t.Fatalf("%q %q: %v %v", field, date, wait, ok)
		}
		if n, err := strconv.ParseUint(field, 10, 32); err == nil && (!ok || wait != time.Duration(n)*time.Second) {
			t.Fatalf("%q: %v %v", field, wait, ok)
		}
	})
}

func TestParsePushback(t *testing.T) {
	for field, want := range map[string]time.Duration{
		"0": 0, "250": 250 * time.Millisecond, " 7 ": 7 * time.Millisecond, "99999999999999999999": math.MaxInt64,
	} {
		wait, ok := parsePushback(field)
		require.True(t, ok, field)
		require.Equal(t, want, wait, field)
	}
	for _, field := range []string{"", "-1", "1s", "soon", "1.5"} {
		_, ok := parsePushback(field)
		require.False(t, ok, field)
	}
}

func FuzzParsePushback(f *testing.F) {
	f.Add("1")
	f.Add("-1")
	f.Add("9223372036854775808")
	f.Fuzz(func(t *testing.T, field string) {
		wait, ok := parsePushback(field)
		if wait < 0 || !ok && wait != 0 {
			t.Fatalf("%q: %v %v", field, wait, ok)
		}
		if n, err := strconv.ParseUint(field, 10, 32); err == nil && (!ok || wait != time.Duration(n)*time.Millisecond) {
			t.Fatalf("%q: %v %v", field, wait, ok)
		}
	})
}

func TestParseKey(t *testing.T) {
	for field, want := range map[string]string{
		"abc": "abc", `"abc"`: "abc", "a": "a", strings.Repeat("k", MaxKey): strings.Repeat("k", MaxKey),
		`"order 7"`: "order 7", `"a\"b\\"`: `a"b\`, `"a";v=1`: "a", `"a;v=1"; b="\""`: "a;v=1", "a;v=1": "a;v=1",
	} {
		key, ok := parseKey(field)
		require.True(t, ok, field)
		require.Equal(t, want, key)
		again, ok := parseKey(formatKey(key))
		require.True(t, ok, field)
		require.Equal(t, want, again)
	}
	for _, field := range []string{"", `""`, `"`, `"a`, `a"b`, `a\b`, "a b", `"a" b`, `"a", "b"`, `"a\b"`, `"a\`, "a\n", "\"a\n\"", "ä", "\x00", strings.Repeat("k", MaxKey+1)} {
		_, ok := parseKey(field)
		require.False(t, ok, "%q", field)
	}
	for range 10 {
		require.True(t, validKey(NewKey()))
	}
}

func FuzzParseKey(f *testing.F) {
	f.Add("abc")
	f.Add(`"abc"`)
	f.Add(`"`)
	f.Add(`"a \"b\"";v=1`)
	f.Add("a\r\nX: y")
	f.Fuzz(func(t *testing.T, field string) {
		key, ok := parseKey(field)
		if !ok {
			return
		}
		if key == "" || len(key) > MaxKey || strings.ContainsAny(key, "\r\n\x00") {
			t.Fatalf("%q: accepted %q", field, key)
		}
		if again, ok := parseKey(formatKey(key)); !ok || again != key {
			t.Fatalf("%q: %q is sent as another key", field, key)
		}
	})
}

// hintOf must find the hints in any combination of wrapped errors.
func FuzzHintOf(f *testing.F) {
	f.Add([]byte{0, 1, 2, 3})
	f.Add([]byte{3, 3, 1})
	f.Fuzz(func(t *testing.T, layers []byte) {
		if len(layers) > 100 {
			return
		}
		base := errors.New("base")
		err, permanent, wait := base, false, time.Duration(-1)
		for _, layer := range layers {
			switch layer % 4 {
			case 0:
				err, permanent = Permanent(err), true
			case 1:
				wait = time.Duration(layer) * time.Second
				err = After(err, wait)
			case 2:
				err = fmt.Errorf("layer: %w", err)
			case 3:
				err = errors.Join(errors.New("other"), err)
			}
		}
		h := hintOf(err)
		if h.permanent != permanent || h.hasWait != (wait >= 0) || h.hasWait && h.wait != wait {
			t.Fatalf("%v: %+v, want permanent %v, wait %v", layers, h, permanent, wait)
		}
		if _, hinted := withoutHint(err).(*hintedError); hinted || !errors.Is(withoutHint(err), base) || withoutHint(err).Error() != err.Error() {
			t.Fatalf("%v: without the hint it is %v", layers, withoutHint(err))
		}
	})
}
