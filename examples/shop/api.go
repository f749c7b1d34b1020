package main

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/parley-go/parley/retry"
)

const maxBody, maxField = 4096, 255 // bytes

// handleOrder is safe to repeat after any step, also concurrently. So it needs no Deduplicator,
// and can answer 503 without knowing how far a failed step has come.
func (s *shop) handleOrder(w http.ResponseWriter, r *http.Request) {
	r.Body = http.MaxBytesReader(w, r.Body, maxBody)
	want, err := parseOrder(r)
	if errors.As(err, new(*http.MaxBytesError)) {
		http.Error(w, fmt.Sprintf("the body has more than %d bytes", maxBody), http.StatusRequestEntityTooLarge)
		return
	} else if err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	ctx, cancel := context.WithTimeout(r.Context(), 5*time.Second)
	defer cancel()
	o, err := s.place(ctx, want)
	if err == nil && o.State == "pending" {
		o.State, err = s.pay(ctx, o)
	}
	switch {
	case errors.Is(err, errNoProduct):
		http.Error(w, err.Error(), http.StatusBadRequest)
	case errors.Is(err, errSoldOut):
		http.Error(w, err.Error(), http.StatusConflict)
	case errors.Is(err, errKeyReused):
		http.Error(w, err.Error(), http.StatusUnprocessableEntity)
	case errors.Is(err, errKeyExpired):
		http.Error(w, err.Error(), http.StatusInternalServerError)
	case err != nil:
		slog.Warn("an order is unfinished", "order", want.ID, "err", err)
		w.Header().Set("Retry-After", "1")
		http.Error(w, "the order may be placed and charged; ask again with the same key", http.StatusServiceUnavailable)
	case o.State == "declined":
		http.Error(w, "the card was declined", http.StatusPaymentRequired)
	default:
		w.WriteHeader(http.StatusCreated)
		fmt.Fprintln(w, o.ID)
	}
}

// handleHealth does not ask the database, whose outage would fail the checks of all replicas at once.
func handleHealth(w http.ResponseWriter, _ *http.Request) {
	fmt.Fprintln(w, "ok")
}

func parseOrder(r *http.Request) (order, error) {
	if err := r.ParseForm(); err != nil {
		return order{}, err
	}
	if len(r.PostForm) != 2 {
		return order{}, errors.New("the body must be a URL-encoded form with exactly the fields product and card")
	}
	customer, customerErr := field("X-User-Id", r.Header) // only for the demonstration: verify a token here
	key, keyErr := field(retry.KeyHeader, r.Header)
	card, cardErr := field("card", r.PostForm)
	number, numberErr := field("product", r.PostForm)
	if err := cmp.Or(customerErr, keyErr, cardErr, numberErr); err != nil {
		return order{}, err
	}
	product, err := strconv.ParseInt(number, 10, 64)
	if err != nil {
		return order{}, fmt.Errorf("product must be a 64-bit integer, not %q", number)
	}
	// A random ID would be charged again after a failover that loses the order.
	id := sha256.Sum256(fmt.Appendf(nil, "%s\x00%s", customer, key))
	return order{ID: fmt.Sprintf("%x", id), Customer: customer, Card: card, Product: product, State: "pending"}, nil
}

// field returns the only value of a header or a form field, if PostgreSQL can store it as text.
func field(name string, fields map[string][]string) (string, error) {
	switch values := fields[name]; {
	case len(values) != 1:
		return "", fmt.Errorf("the request must have one %s, but has %d", name, len(values))
	case values[0] == "" || len(values[0]) > maxField:
		return "", fmt.Errorf("%s must have 1 to %d bytes, but has %d", name, maxField, len(values[0]))
	case !utf8.ValidString(values[0]) || strings.Contains(values[0], "\x00"):
		return "", fmt.Errorf("%s must be UTF-8 without NUL", name)
	default:
		return values[0], nil
	}
}
