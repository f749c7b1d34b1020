package main

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"

	"github.com/parley-go/parley/raft"
)

// An api answers HTTP requests. Any client that can connect may use it.
type api struct {
	node    *raft.Node
	state   *counter
	session atomic.Pointer[raft.Session] // nil until the first addition, and after it has expired
}

var errBadRequest = errors.New("bad request")

// ServeHTTP implements http.Handler. An addition that gets status 503 may have been applied, so a
// client that repeats it can count twice.
func (a *api) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	answer, err := a.answer(r)
	switch {
	case errors.Is(err, errBadRequest), errors.Is(err, raft.ErrMembership):
		http.Error(w, err.Error(), http.StatusBadRequest)
	case err != nil:
		http.Error(w, err.Error(), http.StatusServiceUnavailable)
	default:
		w.Header().Set("Content-Type", "text/plain; charset=utf-8")
		fmt.Fprintln(w, answer)
	}
}

func (a *api) answer(r *http.Request) (string, error) {
	field, value, err := readForm(r)
	if err != nil {
		return "", fmt.Errorf("%w: %w", errBadRequest, err)
	}
	ctx, cancel := context.WithTimeout(r.Context(), requestTimeout)
	defer cancel()
	switch field {
	case "add":
		return a.add(ctx, strings.TrimSpace(value))
	case "servers":
		return a.setServers(ctx, value)
	default:
		return a.read(ctx)
	}
}

// add adds a number once, even if the leader fails in the meantime, and returns the new sum.
func (a *api) add(ctx context.Context, number string) (string, error) {
	if checkCommand([]byte(number)) != nil {
		return "", fmt.Errorf("%w: add is %q, it must be a whole number of 64 bits", errBadRequest, number)
	}
	session := a.session.Load()
	if session == nil {
		var err error
		if session, err = a.node.NewSession(ctx); err != nil {
			return "", err
		}
		a.session.Store(session)
	}
	sum, err := session.Propose(ctx, []byte(number))
	if errors.Is(err, raft.ErrSessionExpired) {
		a.session.CompareAndSwap(session, nil)
	}
	return string(sum), err
}

func (a *api) setServers(ctx context.Context, list string) (string, error) {
	servers, err := parseAddresses(list)
	if err != nil {
		return "", fmt.Errorf("%w: %w", errBadRequest, err)
	}
	return strings.Join(servers, " "), a.node.Reconfigure(ctx, raft.Membership{Voters: servers})
}

func (a *api) read(ctx context.Context) (string, error) {
	if err := a.node.Barrier(ctx); err != nil { // waits until this server has all earlier changes
		return "", err
	}
	return strconv.FormatInt(a.state.sum.Load(), 10), nil
}

// readForm returns the field add or servers of a request, or "" for a request that only reads. It
// refuses other bodies, so that a change in another form is not answered like a read.
func readForm(r *http.Request) (field, value string, err error) {
	const advice = "send a form with either add=NUMBER or servers=ADDRESSES, as curl -d add=5 does"
	if err := r.ParseForm(); err != nil {
		return "", "", fmt.Errorf("%w: %s", err, advice)
	}
	if err := r.ParseMultipartForm(1 << 20); err != nil && !errors.Is(err, http.ErrNotMultipart) {
		return "", "", fmt.Errorf("%w: %s", err, advice)
	}
	changes := changesIn(r.PostForm)
	switch {
	case len(changes) == 1:
		return changes[0].field, changes[0].value, nil
	case len(changes) > 1:
		return "", "", errors.New("the form has several changes: " + advice)
	case len(r.PostForm) > 0:
		return "", "", fmt.Errorf("the form has the fields %.40q: %s", slices.Sorted(maps.Keys(r.PostForm)), advice)
	case r.ContentLength != 0:
		return "", "", errors.New("the body is not a form in a POST request: " + advice)
	case len(changesIn(r.URL.Query())) > 0:
		return "", "", errors.New("a change cannot be in the URL: " + advice)
	}
	return "", "", nil
}

type change struct{ field, value string }

func changesIn(form url.Values) (changes []change) {
	for field, values := range form {
		field = strings.ToLower(strings.TrimSpace(field))
		for _, value := range values {
			if value != "" && (field == "add" || field == "servers") {
				changes = append(changes, change{field, value})
			}
		}
	}
	return changes
}
