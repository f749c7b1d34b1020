package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/parley-go/parley/examples/internal/process"
	"github.com/parley-go/parley/retry"
)

// A demoGroup has four servers, each in its own process. They have the numbers 1 to 4.
type demoGroup struct {
	names, apis []string
	servers     []*process.Process
	client      http.Client
}

// demo runs four servers, and kills two of them.
func demo(ctx context.Context, out io.Writer) (err error) {
	dir, err := os.MkdirTemp("", "counter")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	addresses, err := process.FreeAddresses(8)
	if err != nil {
		return err
	}
	g := &demoGroup{names: addresses[:4], apis: addresses[4:]}
	if err := createKeys(dir, g.names, io.Discard); err != nil {
		return err
	}
	for i, name := range g.names {
		args := []string{"serve", "-dir", dir, name, g.apis[i]}
		if i < 3 { // the fourth joins later
			args = append(args, g.names[:3]...)
		}
		server, err := process.Start(os.Stderr, args...)
		if err != nil {
			return err
		}
		defer server.Kill()
		g.servers = append(g.servers, server)
	}
	// The client repeats requests until the server accepts connections.
	g.client.Transport = retry.RoundTripper(retry.Policy{Attempts: 100, Backoff: retry.Constant(100 * time.Millisecond)}, nil)
	defer g.client.CloseIdleConnections()
	return g.run(ctx, out)
}

func (g *demoGroup) run(ctx context.Context, out io.Writer) error {
	sum := 0
	for _, step := range []struct {
		event   string
		kill    int      // the server to kill, or 0
		servers []string // the new members, or nil
		server  int      // the server that gets 100 requests after the event
	}{
		{event: "Three servers start.", server: 1},
		{event: "Server 4 is added.", servers: g.names, server: 4},
		{event: "Server 1 is killed.", kill: 1, server: 2},
		{event: "Server 1 is removed.", servers: g.names[1:], server: 3},
		{event: "Server 2 is killed.", kill: 2, server: 4},
	} {
		if step.kill > 0 {
			g.servers[step.kill-1].Kill()
		}
		if step.servers != nil {
			if _, err := g.post(ctx, 2, "servers", strings.Join(step.servers, " ")); err != nil {
				return err
			}
		}
		for range 100 {
			answer, err := g.post(ctx, step.server, "add", "1")
			if err != nil {
				return err
			}
			if sum++; answer != strconv.Itoa(sum) {
				return fmt.Errorf("server %d answers %q instead of %d", step.server, answer, sum)
			}
		}
		fmt.Fprintf(out, "%-21s Server %d counts 100 requests. The sum is %d.\n", step.event, step.server, sum)
	}
	fmt.Fprintln(out, "OK: no request was lost or counted twice.")
	return nil
}

// post sends a form with one field to a server, and returns the answer.
func (g *demoGroup) post(ctx context.Context, server int, field, value string) (string, error) {
	form := url.Values{field: {value}}.Encode()
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://"+g.apis[server-1], strings.NewReader(form))
	if err != nil {
		return "", err
	}
	request.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	response, err := g.client.Do(request)
	if err != nil {
		return "", err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	if err != nil {
		return "", err
	}
	answer := strings.TrimSpace(string(body))
	if response.StatusCode != http.StatusOK {
		return "", fmt.Errorf("server %d answers %s: %s", server, response.Status, answer)
	}
	return answer, nil
}
