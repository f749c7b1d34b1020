package main

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/raft"
)

func addFloat(key, delta string) update {
	return update{Operation: opIncrementFloat, Key: []byte(key), Value: []byte(delta)}
}

// strconv ignores the last digits of this exponent, and so takes the number for a small one.
var misreadNumber = "0." + strings.Repeat("0", 10_000) + "1e10000000"

func TestIncrementFloatWithExtremeNumbers(t *testing.T) {
	for _, c := range []struct {
		name, stored, delta, want string
		err                       replyError
	}{
		{"last decimal place", "0", "1e-17", "0.00000000000000001", ""},
		{"smallest float64", "1e-17", "5e-324", "0.00000000000000001", ""},
		{"tiny increment", "1.5", "1e-99999999", "1.5", ""},
		{"tiny stored number", "1e-99999999", "1.5", "1.5", ""},
		{"tiny negative sum", "-1e-99999999", "-1e-99999999", "0", ""},
		{"largest float64", "1.7976931348623157e308", "-1.7976931348623157e308", "0", ""},
		{"long number", "1", "1.5" + strings.Repeat("0", 6000), "2.5", ""},
		{"huge increment", "1", misreadNumber, "", errNotFloat},
		{"huge stored number", misreadNumber, "1", "", errNotFloat},
	} {
		t.Run(c.name, func(t *testing.T) {
			results := apply(t, &stateMachine{}, 1, setKey("k", c.stored), addFloat("k", c.delta))
			require.Equal(t, c.err, results[1].Error)
			require.Equal(t, c.want, string(results[1].Value))
		})
	}
}

// A log that v0.15.0 or an earlier release has stored can have this increment.
func TestLogWithATinyIncrementIsAppliedWhole(t *testing.T) {
	m := &stateMachine{}
	for _, u := range []update{setKey("before", "1"), addFloat("k", "1e-99999999"), setKey("after", "2")} {
		apply(t, m, 1, u)
	}
	want := map[string]item{"before": {Value: []byte("1")}, "k": {Value: []byte("0")}, "after": {Value: []byte("2")}}
	require.Equal(t, want, contents(m))
}

// BenchmarkExtremeNumbers measures Apply for one command. Each number is both the stored value and the
// increment. It also measures the slowest transaction, which README.md describes.
func BenchmarkExtremeNumbers(b *testing.B) {
	longest := func(prefix, digit, suffix string) string {
		return prefix + strings.Repeat(digit, maxValue-len(prefix)-len(suffix)) + suffix
	}
	for _, c := range []struct{ name, number string }{
		{"largest", "1.7976931348623157e308"},
		{"smallest printed", "1e-331"},
		{"tiny", "1e-99999999"},
		{"lowest exponent", "1e-2147483647"},
		{"long exponent", longest("1e-", "9", "")},
		{"long fraction", longest("0.", "7", "")},
		{"long integer", longest("", "7", "")},
		{"long zeros", longest("", "0", "1")},
		{"long and large", longest("7.", "7", "e307")},
		{"long and tiny", longest("", "7", "e-600000000")},
		{"long and huge", longest("0."+strings.Repeat("0", 10_000), "7", "e600000000")},
	} {
		b.Run("INCRBYFLOAT/"+c.name, func(b *testing.B) { benchmarkEntry(b, c.number, addFloat("k", c.number)) })
		b.Run("INCRBY/"+c.name, func(b *testing.B) {
			benchmarkEntry(b, c.number, update{Operation: opIncrement, Key: []byte("k"), Delta: 1})
		})
	}
	// Each of these commands fails, so the long number stays.
	count := maxCommand / (len("INCRBYFLOAT"+"k"+"inf") + 4*argumentOverhead)
	b.Run(fmt.Sprintf("EXEC/%d long fractions", count), func(b *testing.B) {
		benchmarkEntry(b, longest("0.", "7", ""), slices.Repeat([]update{addFloat("k", "inf")}, count)...)
	})
}

// benchmarkEntry applies one entry while the key "k" has a value.
func benchmarkEntry(b *testing.B, stored string, updates ...update) {
	m, it := &stateMachine{}, &item{Value: []byte(stored)}
	commands := []raft.Command{{Data: logEntry{Time: 1, Updates: updates}.encode()}}
	for b.Loop() {
		m.setItem([]byte("k"), it)
		require.NoError(b, m.Apply(commands))
	}
}
