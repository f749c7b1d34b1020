package main

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"io"
	mathrand "math/rand/v2"
	"net"
	"net/http"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

const deployPause = 400 * time.Millisecond

// A demoTenant is the client and the webhook receiver of one tenant.
type demoTenant struct {
	name, key     string
	deployed      atomic.Int64  // the deployments that the service has acknowledged
	receiverWorks chan struct{} // the receiver hangs until this is closed

	mu     sync.Mutex
	events []Event
}

func newDemoTenant(name string) *demoTenant {
	return &demoTenant{name: name, key: rand.Text(), receiverWorks: make(chan struct{})}
}

func (t *demoTenant) signUp(ctx context.Context, nodes []*demoNode) error {
	add := demoCall{method: http.MethodPut, path: "/tenants/" + t.name, token: os.Getenv("HOSTING_TOKEN"), body: fmt.Sprintf(`{"key": %q}`, t.key)}
	if _, err := add.sendUntilAnswered(ctx, nodes, http.StatusOK); err != nil {
		return err
	}
	create := demoCall{method: http.MethodPost, path: "/apps", token: t.key, idempotencyKey: "web", body: `{"name": "web"}`}
	_, err := create.sendUntilAnswered(ctx, nodes, http.StatusOK)
	return err
}

// deployUntil deploys web:1, web:2 and so on. It repeats each request, as if the answer had been lost.
func (t *demoTenant) deployUntil(ctx context.Context, nodes []*demoNode, done <-chan struct{}) error {
	for {
		image := imageNumber(t.deployed.Load() + 1)
		deploy := demoCall{method: http.MethodPost, path: "/apps/web/deployments", token: t.key, idempotencyKey: image, body: fmt.Sprintf(`{"image": %q}`, image)}
		answer, err := deploy.sendUntilAnswered(ctx, nodes, http.StatusOK)
		if err != nil {
			return err
		}
		t.deployed.Add(1)
		again, err := deploy.sendUntilAnswered(ctx, nodes, http.StatusOK)
		if err != nil {
			return err
		}
		if again != answer {
			return fmt.Errorf("a repeated request gets %s after %s", again, answer)
		}
		select {
		case <-done:
			return nil
		case <-time.After(deployPause):
		}
	}
}

func imageNumber(n int64) string { return fmt.Sprint("web:", n) }

// serveReceivers returns the server of the receivers, and its URL.
func serveReceivers(tenants ...*demoTenant) (*http.Server, string, error) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return nil, "", err
	}
	mux := http.NewServeMux()
	for _, t := range tenants {
		mux.HandleFunc("POST /"+t.name, t.receive)
	}
	server := &http.Server{Handler: mux}
	go func() { _ = server.Serve(listener) }() // returns when the server is closed
	return server, "http://" + listener.Addr().String(), nil
}

func (t *demoTenant) receive(w http.ResponseWriter, r *http.Request) {
	var e Event
	if err := json.NewDecoder(r.Body).Decode(&e); err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	select {
	case <-t.receiverWorks:
	case <-r.Context().Done():
		http.Error(w, "the receiver hangs", http.StatusServiceUnavailable)
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	isRepeat := slices.ContainsFunc(t.events, func(known Event) bool { return known.ID == e.ID })
	if !isRepeat {
		t.events = append(t.events, e)
	}
}

func (t *demoTenant) received() []Event {
	t.mu.Lock()
	defer t.mu.Unlock()
	return slices.Clone(t.events)
}

// waitForNewEvent waits for the event of a deployment that the client has not yet sent.
func (t *demoTenant) waitForNewEvent(ctx context.Context) error {
	return t.waitForEvents(ctx, t.deployed.Load()+2) // one may be on its way
}

func (t *demoTenant) waitForEvents(ctx context.Context, count int64) error {
	return repeat(ctx, func() error {
		if got := int64(len(t.received())); got < count {
			return fmt.Errorf("%s has %d of %d events", t.name, got, count)
		}
		return nil
	})
}

// check compares the events, and the list of each node, with the requests.
func (t *demoTenant) check(ctx context.Context, nodes []*demoNode) error {
	if err := t.waitForEvents(ctx, t.deployed.Load()); err != nil {
		return err
	}
	var reported []Deployment
	for i, e := range t.received() {
		d := e.Deployment
		if d.Tenant != t.name || d.Image != imageNumber(int64(i+1)) || d.State != succeeded {
			return fmt.Errorf("event %d of %s is %+v", i+1, t.name, e)
		}
		reported = append(reported, d)
	}
	slices.Reverse(reported)
	reported = reported[:min(len(reported), maxDeployments)]
	for _, n := range nodes {
		listed, err := t.listDeployments(ctx, n)
		if err != nil {
			return err
		}
		if !slices.Equal(listed, reported) {
			return fmt.Errorf("%s lists %v, but %s has the events %v", n.name, listed, t.name, reported)
		}
	}
	return nil
}

func (t *demoTenant) listDeployments(ctx context.Context, n *demoNode) ([]Deployment, error) {
	var all []Deployment
	after := ""
	for {
		list := demoCall{method: http.MethodGet, path: "/apps/web/deployments?after=" + after, token: t.key}
		body, err := list.sendUntilAnswered(ctx, []*demoNode{n}, http.StatusOK)
		if err != nil {
			return nil, err
		}
		var p page[Deployment]
		if err := json.Unmarshal([]byte(body), &p); err != nil {
			return nil, err
		}
		all = append(all, p.Items...)
		if p.Next == "" {
			return all, nil
		}
		after = p.Next
	}
}

// A demoCall is one request to the API.
type demoCall struct{ method, path, token, idempotencyKey, body string }

// sendUntilAnswered tries random nodes until one gives a final answer, which must have the wanted status.
func (c demoCall) sendUntilAnswered(ctx context.Context, nodes []*demoNode, want int) (string, error) {
	var status int
	var body string
	err := repeat(ctx, func() (err error) {
		status, body, err = c.send(ctx, nodes[mathrand.N(len(nodes))].http)
		if status >= 500 || status == http.StatusTooManyRequests {
			return fmt.Errorf("status %d: %s", status, body)
		}
		return err
	})
	if err == nil && status != want {
		return "", fmt.Errorf("%s %s: status %d instead of %d: %s", c.method, c.path, status, want, body)
	}
	return body, err
}

func (c demoCall) send(ctx context.Context, address string) (status int, body string, err error) {
	r, err := http.NewRequestWithContext(ctx, c.method, "http://"+address+c.path, strings.NewReader(c.body))
	if err != nil {
		return 0, "", err
	}
	r.Header.Set("Authorization", "Bearer "+c.token)
	r.Header.Set("Idempotency-Key", c.idempotencyKey)
	client := http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
	response, err := client.Do(r)
	if err != nil {
		return 0, "", err
	}
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	return response.StatusCode, strings.TrimSpace(string(text)), err
}
