package main

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"log"
	"log/slog"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"os"
	"strings"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/parley-go/parley/examples/internal/cli"
	"github.com/parley-go/parley/examples/internal/process"
)

const demoHelp = "gateway demo compares this gateway with a round-robin proxy while a server fails. It needs no model."

// runDemoIfAsked runs the demo, and exits. For other arguments it returns.
func runDemoIfAsked() {
	switch command, args := cli.Command(os.Args[1:]); {
	case process.IsChild():
		cli.Main("gateway", func(ctx context.Context, _ []string) error { return run(process.WithParent(ctx)) })
	case command == "demo":
		cli.Main("gateway", func(ctx context.Context, _ []string) error {
			if err := cli.ParseFlags(cli.NewFlags("gateway demo", demoHelp, os.Stdout), args); err != nil {
				return err
			}
			return demo(ctx, os.Stdout)
		})
	case command == "", command == "help":
		fmt.Fprintln(os.Stderr, demoHelp)
	}
}

const (
	demoRequests = 200
	demoUsers    = 20
	demoPrompts  = 48
)

const demoIntroduction = `Four fake model servers stream their answers, and one of them fails every request.
%d users send %d requests through a plain round-robin proxy, and as many through
this gateway. All rows run at the same time, for about ten seconds.

`

const demoExplanation = `
A request has failed unless its whole answer has arrived. Round robin gives every
fourth request to the broken server. The gateway tries a refusal or an early error
elsewhere, so no user notices. An answer that has begun cannot be repeated, so a few
fail, until the gateway has ejected the server.

Each server remembers %d of the %d prompts. Without a fault, %.0f%% of the requests find
their prompt in the cache with round robin, and %.0f%% with the gateway, because it sends
requests that begin alike to the same server.
`

// A demoResult has two percentages of the requests.
type demoResult struct{ failed, hits float64 }

type demoRow struct {
	fault          fault
	plain, gateway demoResult
}

func demo(ctx context.Context, out io.Writer) error {
	fmt.Fprintf(out, demoIntroduction, demoUsers, demoRequests)
	rows := []*demoRow{{fault: noFault}}
	for _, f := range faults {
		rows = append(rows, &demoRow{fault: f})
	}
	var runs errgroup.Group
	for _, row := range rows {
		runs.Go(func() error { return row.plain.measure(ctx, row.fault, newRoundRobin) })
		runs.Go(func() error { return row.gateway.measure(ctx, row.fault, newDemoGateway) })
	}
	if err := runs.Wait(); err != nil {
		return err
	}
	fmt.Fprintf(out, "  %-22s %12s %9s\n", "requests that fail", "round robin", "gateway")
	var problems []error
	for _, row := range rows {
		fmt.Fprintf(out, "  %-22s %11.1f%% %8.1f%%\n", row.fault, row.plain.failed, row.gateway.failed)
		problems = append(problems, row.check())
	}
	fmt.Fprintf(out, demoExplanation, cachedPrompts, demoPrompts, rows[0].plain.hits, rows[0].gateway.hits)
	if err := errors.Join(problems...); err != nil {
		return err
	}
	fmt.Fprintln(out, "\nChecked: no early fault has reached a user, and the others have failed fewer\nrequests than with round robin.")
	return nil
}

func (r *demoRow) check() error {
	switch canHide := r.fault == noFault || r.fault.isEarly(); {
	case canHide && r.gateway.failed > 0:
		return fmt.Errorf("%s: requests have failed with the gateway", r.fault)
	case r.fault != noFault && r.gateway.failed >= r.plain.failed:
		return fmt.Errorf("%s: the gateway is no better than round robin", r.fault)
	case r.fault == noFault && r.gateway.hits <= r.plain.hits:
		return errors.New("the gateway has no more hits than round robin")
	}
	return nil
}

// A proxyMaker returns a proxy for the servers with these URLs, of which one has the fault.
type proxyMaker func(urls []string, f fault, transport http.RoundTripper) (http.Handler, error)

func newRoundRobin(urls []string, _ fault, transport http.RoundTripper) (http.Handler, error) {
	var turn atomic.Int64
	return &httputil.ReverseProxy{Transport: transport, ErrorLog: log.New(io.Discard, "", 0), Rewrite: func(r *httputil.ProxyRequest) {
		r.Out.URL.Scheme, r.Out.URL.Host, _ = strings.Cut(urls[int(turn.Add(1))%len(urls)], "://")
		// net/http closes the request's body when the response begins, which could fail a healthy stream.
		body, _ := io.ReadAll(r.In.Body) // the server refuses an incomplete one
		r.Out.Body = io.NopCloser(bytes.NewReader(body))
	}}, nil
}

func newDemoGateway(urls []string, f fault, transport http.RoundTripper) (http.Handler, error) {
	c := defaultConfig()
	c.backends = strings.Join(urls, ",")
	if f == stall {
		c.silence = 3 * time.Second // only for the demo; real models pause for longer
	}
	return newGateway(c, numberedUsers(demoUsers), transport, slog.New(slog.DiscardHandler))
}

func defaultConfig() (c config) {
	c.registerFlags(flag.NewFlagSet("", flag.PanicOnError))
	return c
}

func keyOf(user int) string { return fmt.Sprintf("sk-secret-%010d", user) }

func numberedUsers(count int) map[keyHash]string {
	users := map[keyHash]string{}
	for i := range count {
		users[hashKey(keyOf(i))] = fmt.Sprint("user-", i)
	}
	return users
}

// measure starts four servers and a proxy on loopback, and sends the requests.
func (result *demoResult) measure(ctx context.Context, f fault, newProxy proxyMaker) error {
	var servers []*fakeServer
	var urls []string
	for _, f := range []fault{f, noFault, noFault, noFault} {
		s := &fakeServer{fault: f, perToken: 2 * time.Millisecond, tokensPerEvent: 25, stallFor: 3200 * time.Millisecond}
		listening := httptest.NewServer(s)
		defer listening.Close()
		servers = append(servers, s)
		urls = append(urls, listening.URL)
	}
	transport := newTransport()
	transport.DialContext = nil // its timeout could pass on a busy machine
	defer transport.CloseIdleConnections()
	handler, err := newProxy(urls, f, transport)
	if err != nil {
		return err
	}
	proxy := httptest.NewServer(handler)
	defer proxy.Close()

	var failed atomic.Int64
	var requests errgroup.Group
	requests.SetLimit(4) // with more, a busy machine would delay events until they look like stalls
	if f == stall {
		requests.SetLimit(24)
	}
	random := rand.New(rand.NewPCG(1, 2))
	for i := 0; i < demoRequests && ctx.Err() == nil; i++ {
		prompt := fmt.Sprint("You are assistant number ", random.IntN(demoPrompts))
		requests.Go(func() error {
			if ask(ctx, transport, proxy.URL, keyOf(i%demoUsers), prompt, 50) != nil {
				failed.Add(1)
			}
			return ctx.Err()
		})
		time.Sleep(33 * time.Millisecond)
	}
	err = requests.Wait()
	*result = demoResult{100 * float64(failed.Load()) / demoRequests, hitPercent(servers)}
	return errors.Join(err, context.Cause(ctx))
}

// A statusError is a status other than 200.
type statusError int

func (s statusError) Error() string { return fmt.Sprint("status ", int(s)) }

// ask sends a streamed request, and returns nil if the whole answer arrives.
func ask(ctx context.Context, transport http.RoundTripper, url, key, prompt string, tokens int) error {
	body, err := json.Marshal(fakeRequest{[]fakeMessage{{"system", prompt}}, tokens, true})
	if err != nil {
		return err
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, url+chatPath, bytes.NewReader(body))
	if err != nil {
		return err
	}
	req.Header.Set("Authorization", "Bearer "+key)
	resp, err := transport.RoundTrip(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return statusError(resp.StatusCode)
	}
	stars, done := 0, false
	lines := bufio.NewScanner(resp.Body)
	for lines.Scan() {
		stars += bytes.Count(lines.Bytes(), []byte("*"))
		done = done || string(lines.Bytes()) == "data: [DONE]"
	}
	if stars != tokens || !done {
		return errors.Join(errBroken, lines.Err())
	}
	return lines.Err()
}
