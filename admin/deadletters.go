package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"math"
	"net/http"
	"sync/atomic"
	"unicode/utf8"

	"golang.org/x/sync/errgroup"

	"github.com/parley-go/parley/internal/ops/adminapi"
	"github.com/parley-go/parley/pubsub"
)

// This node compares the keys, and asks its broker for single dead letters. So a key works with every
// broker and every version of one, and none can take the request for one about all dead letters.

// The limits of a list of dead letters.
const (
	defaultDeadLetters = 100
	maxDeadLetterBytes = 16 << 20
)

// concurrentDiscards lets the dead letters of a key share the syncs of their broker.
const concurrentDiscards = 16

func (h *Handler) findDeadLetterQueue(request adminapi.DeadLetterRequest) (source, error) {
	if err := request.Check(); err != nil {
		return source{}, badRequest(err.Error())
	}
	return h.find(request.Part, adminapi.KindQueue)
}

// selectDeadLetters yields the dead letters that have the offset and the key of a request.
func selectDeadLetters(ctx context.Context, broker queue, request adminapi.DeadLetterRequest) iter.Seq2[pubsub.DeadLetter, error] {
	return func(yield func(pubsub.DeadLetter, error) bool) {
		for d, err := range broker.DeadLetters(ctx, request.Topic, request.Group) {
			if (err != nil || request.Selects(uint64(d.Offset), d.Key)) && !yield(d, err) {
				return
			}
		}
	}
}

func (h *Handler) serveDeadLetters(ctx context.Context, w http.ResponseWriter, request adminapi.DeadLetterRequest) (string, error) {
	s, err := h.findDeadLetterQueue(request)
	if err != nil {
		return "", err
	}
	list, size := adminapi.DeadLetters{Letters: []adminapi.DeadLetter{}}, 0
	for d, err := range selectDeadLetters(ctx, s.queue, request) {
		if err != nil {
			return "", err
		}
		list.More = len(list.Letters) >= cmp.Or(request.Limit, defaultDeadLetters) || size >= maxDeadLetterBytes
		if request.HasKey() {
			list.Total++
		} else if list.More {
			break
		}
		if list.More {
			continue
		}
		letter := adminapi.DeadLetter{Offset: uint64(d.Offset), Time: d.Time, Deliveries: d.Delivery, Reason: d.Reason, Headers: d.Headers}
		letter.Key, letter.KeyBase64 = textOrBytes([]byte(d.Key))
		letter.Value, letter.ValueBase64 = textOrBytes(d.Value)
		list.Letters = append(list.Letters, letter)
		size += len(d.Key) + len(d.Value) + len(d.Reason) + 100
		for name, value := range d.Headers {
			size += len(name) + len(value)
		}
	}
	writeJSON(w, http.StatusOK, list)
	return "sent " + adminapi.Count(len(list.Letters), "dead letter"), nil
}

func textOrBytes(b []byte) (string, []byte) {
	if utf8.Valid(b) {
		return string(b), nil
	}
	return "", b
}

func findDeadLetter(ctx context.Context, broker queue, request adminapi.DeadLetterRequest) (pubsub.DeadLetter, error) {
	for d, err := range selectDeadLetters(ctx, broker, request) {
		return d, err
	}
	err := fmt.Errorf("%w: group %s has no dead letter with the offset %d", pubsub.ErrNotFound, request.Group, *request.Offset)
	if request.HasKey() {
		err = fmt.Errorf("%w and that key", err)
	}
	return pubsub.DeadLetter{}, err
}

func (h *Handler) redeliver(ctx context.Context, request adminapi.DeadLetterRequest) (string, error) {
	s, err := h.findDeadLetterQueue(request)
	if err != nil {
		return "", err
	}
	if request.Offset == nil && request.HasKey() { // one at a time, so that they keep their order
		n, err := removeEach(selectDeadLetters(ctx, s.queue, request), math.MaxInt, 1, func(d pubsub.DeadLetter) error { return d.Redeliver(ctx) })
		return countedResult("Redelivered", n, err)
	}
	if request.Offset == nil {
		n, err := s.queue.RedeliverAll(ctx, request.Topic, request.Group)
		return countedResult("Redelivered", n, err)
	}
	d, err := findDeadLetter(ctx, s.queue, request)
	if err != nil {
		return "", err
	}
	return "Redelivered 1 dead letter.", d.Redeliver(ctx)
}

func (h *Handler) discard(ctx context.Context, request adminapi.DeadLetterRequest) (string, error) {
	s, err := h.findDeadLetterQueue(request)
	if err != nil {
		return "", err
	}
	if request.Offset != nil {
		d, err := findDeadLetter(ctx, s.queue, request)
		if err != nil {
			return "", err
		}
		return "Discarded 1 dead letter.", d.Discard(ctx)
	}
	owner, count, err := countDeadLetters(ctx, s.queue, request)
	if err != nil {
		return "", err
	}
	if request.Limit != 0 && count > request.Limit {
		return "", fmt.Errorf("nothing was discarded, because the %s has %d dead letters now, not %d", owner, count, request.Limit)
	}
	if request.HasKey() {
		count, err = removeEach(selectDeadLetters(ctx, s.queue, request), count, concurrentDiscards, func(d pubsub.DeadLetter) error { return d.Discard(ctx) })
	} else {
		count, err = s.queue.DiscardAll(ctx, request.Topic, request.Group)
	}
	return countedResult("Discarded", count, err)
}

// countDeadLetters counts those of the request's key, or else those of its group. owner says which.
func countDeadLetters(ctx context.Context, broker queue, request adminapi.DeadLetterRequest) (owner string, count int, _ error) {
	if !request.HasKey() {
		status, err := broker.Status(ctx, request.Topic, request.Group)
		return "group", status.DeadLetters, err
	}
	for _, err := range selectDeadLetters(ctx, broker, request) {
		if err != nil {
			return "", 0, err
		}
		count++
	}
	return "key", count, nil
}

// removeEach calls remove for the first limit dead letters, until a call fails. It returns how many it has
// removed, and passes over those that have expired or were removed in the meantime.
func removeEach(letters iter.Seq2[pubsub.DeadLetter, error], limit, concurrent int, remove func(pubsub.DeadLetter) error) (int, error) {
	var calls errgroup.Group
	calls.SetLimit(concurrent)
	var removed atomic.Int64
	var failed atomic.Bool
	var listErr error
	for d, err := range letters {
		if listErr = err; err != nil || limit == 0 || failed.Load() {
			break
		}
		limit--
		calls.Go(func() error {
			if failed.Load() {
				return nil
			}
			err := remove(d)
			if err == nil {
				removed.Add(1)
			} else if !errors.Is(err, pubsub.ErrNotFound) {
				failed.Store(true)
				return err
			}
			return nil
		})
	}
	err := cmp.Or(calls.Wait(), listErr)
	return int(removed.Load()), err
}

func countedResult(verb string, n int, err error) (string, error) {
	if err != nil && n > 0 {
		err = fmt.Errorf("after %s: %w", adminapi.Count(n, "dead letter"), err)
	}
	return fmt.Sprintf("%s %s.", verb, adminapi.Count(n, "dead letter")), err
}
