package main

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/admin"
	"github.com/parley-go/parley/pubsub"
	"github.com/parley-go/parley/retry"
)

func TestDeadLettersByKey(t *testing.T) {
	log := must(pubsub.OpenLog(t.TempDir(), pubsub.LogConfig{}))
	defer log.Close()
	addDeadLetter := func(key string) {
		must(log.Append(t.Context(), "mail", key, nil))
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		_ = log.Consume(ctx, "mail", pubsub.Group{Name: "send", Grace: time.Minute}, func(context.Context, pubsub.Message) error {
			cancel()
			return retry.Permanent(errors.New("gone"))
		})
	}
	for _, key := range []string{"a", " a b", " a b", "", "\xff", "\x00\xff", "-yes"} {
		addDeadLetter(key)
	}
	s := serve(t, newHandler(admin.Queue("jobs", log)))
	queue := func(verb string, flags ...string) []string {
		return append([]string{"queue", verb, "mail", "send"}, flags...)
	}

	s.run(exitUsage, "use -no-message-key", queue("discard", "-yes", "-message-key", "")...)
	s.run(exitUsage, "use -no-message-key", queue("discard", "-yes", "-message-key-base64", "")...)
	s.run(exitUsage, "no value", queue("discard", "-yes", "-no-message-key=false")...)
	s.run(exitUsage, "only one key", queue("discard", "-yes", "-message-key", "a", "-message-key", "b")...)
	s.run(exitUsage, "needs an argument", queue("discard", "-message-key", "-yes")...)
	s.run(exitUsage, "-message-key", queue("discard", "-yes", "-key", "a")...)
	s.run(exitUsage, "has no flag", queue("delete", "-yes", "-message-key", "a")...)
	s.run(exitOK, `no dead letters with the key "b"`, queue("discard", "-message-key", "b")...)
	s.run(exitFailed, `deletes 2 dead letters with the key " a b"`, queue("discard", "-message-key", " a b")...)
	s.run(exitOK, `"total":1`, queue("dead", "-json", "-message-key", "a")...)

	slow := s
	slow.stdin = readerFunc(func(p []byte) (int, error) { addDeadLetter(" a b"); return copy(p, "yes\n"), nil })
	slow.run(exitFailed, "has 3 dead letters now", queue("discard", "-message-key", " a b")...)
	s.typing("yes\n").run(exitOK, "Discarded 3 ", queue("discard", "-message-key", " a b")...)
	s.run(exitOK, "Discarded 1 ", queue("discard", "-yes", "-no-message-key")...)
	s.run(exitOK, "Discarded 1 ", queue("discard", "-yes", "-message-key=-yes")...)
	s.run(exitOK, "Redelivered 1 ", queue("redeliver", "-message-key", "\xff")...)
	s.run(exitOK, "Redelivered 1 ", queue("redeliver", "-message-key-base64", "AP8=")...)
	require.Equal(t, 1, must(log.Status(t.Context(), "mail", "send")).DeadLetters)
}
