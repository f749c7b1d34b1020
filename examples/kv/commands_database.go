package main

import (
	"context"
	"fmt"
	"math"
	"strconv"
	"strings"
)

// The commands about all keys. FLUSHDB needs -mode cp.

func (c *commands) dbSize(r *request) error {
	count, err := r.countKeys()
	if err != nil {
		return err
	}
	r.replyInteger(int64(count))
	return nil
}

func (r *request) countKeys() (int, error) {
	if s, ok := r.store.(*quorumStore); ok {
		overtime := r.client.overtime
		if r.client.inPipeline {
			overtime = nil // or the client might give up, and repeat the writes of the pipeline
		}
		pageContext, done := overtime.take(r.ctx)
		defer done()
		return s.countKeys(pageContext)
	}
	keys, _, err := r.store.Keys(r.ctx, "", 0, math.MaxInt)
	return len(keys), err
}

func (c *commands) keys(r *request) error {
	var keys []string
	size := 0
	err := r.forEachPage(literalPrefix(r.args[0]), func(page []string) error {
		page, err := matchingKeys(page, r.args[0])
		for _, key := range page {
			if size += len(key); size > maxReply {
				return replyError(fmt.Sprintf("ERR the keys exceed the %d bytes of one reply: use SCAN", maxReply))
			}
			keys = append(keys, key)
		}
		return err
	})
	if err != nil {
		return err
	}
	r.replyStrings(keys)
	return nil
}

// forEachPage calls visit with all keys that have a prefix, and maybe with others. With -mode cp,
// the keys are in memory already, so they are one page.
func (r *request) forEachPage(prefix string, visit func(page []string) error) error {
	if s, ok := r.store.(*quorumStore); ok {
		return s.forEachPage(func() context.Context { return r.ctx }, prefix, visit)
	}
	keys, _, err := r.store.Keys(r.ctx, prefix, 0, math.MaxInt)
	if err != nil {
		return err
	}
	return visit(keys)
}

// scan replies with some of the keys, and with the cursor for the next SCAN. With -mode cp,
// the cursor is valid on all nodes.
func (c *commands) scan(r *request) error {
	cursor, err := strconv.ParseUint(string(r.args[0]), 10, 64)
	if err != nil {
		return replyError("ERR invalid cursor")
	}
	count, pattern, kind := int64(10), []byte("*"), "string"
	for options := r.args[1:]; len(options) > 0; options = options[2:] {
		if len(options) == 1 {
			return errSyntax
		}
		switch strings.ToLower(string(shorten(options[0]))) {
		case "count":
			if count, err = parseInteger(options[1]); err != nil {
				return err
			}
			if count < 1 {
				return errSyntax
			}
		case "match":
			pattern = options[1]
		case "type":
			kind = strings.ToLower(string(shorten(options[1])))
		default:
			return errSyntax
		}
	}
	keys, next, err := r.store.Keys(r.ctx, literalPrefix(pattern), cursor, int(min(count, maxReply/maxKey)))
	if err != nil {
		return err
	}
	if kind != "string" {
		keys = nil
	}
	if keys, err = matchingKeys(keys, pattern); err != nil {
		return err
	}
	r.replyArray(2)
	r.replyString(strconv.FormatUint(next, 10))
	r.replyStrings(keys)
	return nil
}

func (r *request) replyStrings(all []string) {
	r.replyArray(len(all))
	for _, s := range all {
		r.replyString(s)
	}
}

// flush deletes all keys. It accepts the options ASYNC and SYNC, which make no difference.
func (c *commands) flush(r *request) error {
	if len(r.args) > 0 {
		if option := strings.ToLower(string(shorten(r.args[0]))); option != "async" && option != "sync" {
			return errSyntax
		}
	}
	if _, err := r.store.Update(r.ctx, update{Operation: opFlush}); err != nil {
		return err
	}
	r.replyOK()
	return nil
}

// literalPrefix returns what all keys that match a pattern begin with.
func literalPrefix(pattern []byte) string {
	prefix := string(pattern[:min(len(pattern), maxKey)])
	if i := strings.IndexAny(prefix, `*?[\`); i >= 0 {
		return prefix[:i]
	}
	return prefix
}

func matchingKeys(keys []string, pattern []byte) (matching []string, err error) {
	if len(pattern) > maxKey {
		return nil, replyError(fmt.Sprintf("ERR a pattern has at most %d bytes, this one has %d", maxKey, len(pattern)))
	}
	if string(pattern) == "*" {
		return keys, nil
	}
	text := string(pattern)
	for _, key := range keys {
		if matchPattern(text, key) {
			matching = append(matching, key)
		}
	}
	return matching, nil
}
