package pubsub

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestWildcards(t *testing.T) {
	for _, tt := range []struct {
		pattern string
		matches []string
		others  []string
	}{
		{"a.b", []string{"a.b"}, []string{"a", "b", "a.c", "a.b.c", "A.b"}},
		{"a.*", []string{"a.b", "a.c"}, []string{"a", "a.b.c", "b.a"}},
		{"*.b", []string{"a.b", "b.b"}, []string{"b", "a.a", "a.b.b"}},
		{"a.*.c", []string{"a.b.c", "a.c.c"}, []string{"a.c", "a.b.b.c"}},
		{"a.>", []string{"a.b", "a.b.c"}, []string{"a", "b.a"}},
		{"*.>", []string{"a.b", "a.b.c"}, []string{"a"}},
		{"*", []string{"a"}, []string{"a.b"}},
		{">", []string{"a", "a.b", "a.b.c"}, nil},
	} {
		t.Run(tt.pattern, func(t *testing.T) {
			b := newBus(t)
			subscribe(t, b, tt.pattern, SubscribeConfig{})
			for _, subject := range tt.matches {
				publish(t, b, 1, subject, 1)
			}
			for _, subject := range tt.others {
				publish(t, b, 0, subject, 1)
			}
		})
	}
}

func TestInvalidSubjectsAndPatterns(t *testing.T) {
	b := newBus(t)
	for _, tt := range []struct{ name, err string }{
		{"", `pubsub: invalid: subject "" has an empty token`},
		{".a", `pubsub: invalid: subject ".a" has an empty token`},
		{"a.", `pubsub: invalid: subject "a." has an empty token`},
		{"a..b", `pubsub: invalid: subject "a..b" has an empty token`},
		{"a b", `pubsub: invalid: subject "a b" contains white space`},
		{strings.Repeat("a", 1025), `pubsub: invalid: subject of 1025 bytes: the limit is 1024`},
	} {
		_, err := b.Publish(t.Context(), tt.name, 1)
		require.EqualError(t, err, tt.err)
		_, err = b.Subscribe(tt.name, SubscribeConfig{})
		require.EqualError(t, err, strings.Replace(tt.err, "subject", "pattern", 1))
	}
	for _, subject := range []string{"a.*", "*", ">", "a*"} {
		_, err := b.Publish(t.Context(), subject, 1)
		require.ErrorIs(t, err, ErrInvalid)
		require.ErrorContains(t, err, "contains a wildcard")
	}
	_, err := b.Subscribe("a.>.b", SubscribeConfig{})
	require.EqualError(t, err, `pubsub: invalid: pattern "a.>.b" has ">" before the end`)
	_, err = b.Subscribe("a.b*", SubscribeConfig{})
	require.EqualError(t, err, `pubsub: invalid: pattern "a.b*" has a wildcard inside the token "b*": a wildcard must be a whole token`)
}
