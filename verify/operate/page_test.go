package operate

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/chromedp/chromedp"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/admin"
	"github.com/parley-go/parley/breaker"
	"github.com/parley-go/parley/gossip"
	"github.com/parley-go/parley/lb"
	"github.com/parley-go/parley/pubsub"
	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/raft/lease"
	"github.com/parley-go/parley/retry"
	"github.com/parley-go/parley/ring"
	"github.com/parley-go/parley/transport/mem"
)

func closed[C io.Closer](t *testing.T, c C) C {
	t.Cleanup(func() { _ = c.Close() })
	return c
}

// A shop is a service on three nodes in this process, as its first node sees it.
type shop struct {
	parts    []admin.Part
	crash    []func() // of each node
	queue    *pubsub.Log
	payments *breaker.Breaker
	search   *lb.Balancer
	fixed    atomic.Bool // the handler of the queue accepts all messages
}

func startShop(t *testing.T) *shop {
	s, network, names := &shop{}, mem.NewNetwork(), []string{"shop-0", "shop-1", "shop-2"}
	shards := must(ring.New(ring.Config{}))
	var first *lease.Leases
	for i, name := range names {
		transport := closed(t, must(network.Join(name)))
		host := closed(t, must(raft.NewHost(raft.HostConfig{Transport: transport})))
		node := must(host.Start(raft.Config{Group: "orders", Storage: raft.NewMemoryStorage(), StateMachine: &values{m: map[string]string{}}, Voters: names}))
		cluster := closed(t, must(gossip.Start(gossip.Config{Transport: transport, Seeds: names, Interval: 400 * time.Millisecond})))
		require.NoError(t, shards.Add(ring.Node{Name: name, Zone: "eu-" + string(rune('a'+i)), Weight: 1 + i/2}))
		s.crash = append(s.crash, func() { _ = transport.Close() })
		if i == 0 {
			first = closed(t, must(lease.Start(host, lease.Config{Storage: raft.NewMemoryStorage(), Voters: names[:1]})))
			s.parts = []admin.Part{admin.Raft("orders", node), admin.Gossip("members", cluster)}
		}
	}
	leases := closed(t, must(lease.Connect(closed(t, must(network.Join("worker-0"))), names[0])))
	t.Cleanup(must(first.Acquire(context.Background(), "compactor")).Release)
	t.Cleanup(must(leases.Acquire(context.Background(), "daily-report")).Release)

	s.queue = closed(t, must(pubsub.OpenLog(t.TempDir(), pubsub.LogConfig{})))
	var consumers sync.WaitGroup
	t.Cleanup(consumers.Wait)
	for topic, group := range map[string]string{"mail": "send", "orders": "billing"} {
		consumers.Go(func() {
			_ = s.queue.Consume(t.Context(), topic, pubsub.Group{Name: group}, func(_ context.Context, m pubsub.Message) error {
				if topic == "mail" && !s.fixed.Load() {
					return retry.Permanent(errors.New("550 no such mailbox"))
				}
				return nil
			})
		})
	}
	s.payments = must(breaker.New(breaker.Config{Consecutive: 3, OpenFor: time.Minute}))
	s.search = must(lb.New(lb.Config{}, lb.Backend{Name: "10.0.4.11:9200"}, lb.Backend{Name: "10.0.4.12:9200"}, lb.Backend{Name: "10.0.4.13:9200"}))
	s.parts = append(s.parts, admin.Leases("leases", leases), admin.Queue("jobs", s.queue), admin.Ring("shards", shards),
		admin.Balancer("search", s.search), admin.Breaker("payments", s.payments))
	return s
}

func TestPage(t *testing.T) {
	s := startShop(t)
	var sentEarly atomic.Bool
	anyoneMayRead := func(r *http.Request) (string, error) {
		if r.Method != http.MethodGet {
			return admin.Token(token)(r)
		}
		if strings.Contains(r.Header.Get("Authorization"), "half") {
			sentEarly.Store(true)
		}
		return "reader", nil
	}
	handler := must(admin.New(admin.Config{Node: "shop-0", Authorize: anyoneMayRead, Logger: slog.New(slog.DiscardHandler)}, s.parts...))
	server := httptest.NewServer(http.StripPrefix("/admin", handler))
	defer server.Close()
	b := openBrowser(t, server.URL+"/admin/")
	b.waitFor("#connection", "^live$")
	b.waitFor("main", `(?s)^No problems.*Ready for requests\s*yes.*May be stopped now\s*yes.*Survives 1 more failure.*3 of 3 members`)
	b.waitFor("[data-title=shards]", `(?s)shop-2\s+eu-c\s+2\s+\d\d\.\d%`)
	b.waitFor("[data-title=leases]", `daily-report\s+worker-0`)

	t.Log("A node crashes, a backend and a dependency fail, and messages become dead letters.")
	s.crash[2]()
	require.NoError(t, s.search.SetHealth("10.0.4.13:9200", false))
	for range 3 {
		must(s.queue.Append(t.Context(), "mail", "", nil))
		_ = breaker.Run(t.Context(), s.payments, func(context.Context) error { return errors.New("down") })
	}
	b.waitFor("#problems", `(?s)orders, members\s+shop-2 does not answer, so one more failure stops the group.*3 dead letters.*breaker rejects.*10.0.4.13`)
	b.waitFor("#can-stop", "^no")
	b.checkWidth(400, "problems")
	b.checkWidth(1400, "problems")

	t.Log("Details stay open while the page refreshes.")
	b.click("#problems summary")
	evaluate[bool](b, `refresh().then(() => true)`)
	b.waitFor("#problems details", "shop-2: the node does not answer")

	t.Log("A change asks first, and then for the token.")
	s.fixed.Store(true)
	b.click("[data-title=jobs] button")
	b.waitFor("#question", "dead letters of group send of mail")
	b.click("#confirm")
	b.waitFor("#result", "needs a token")
	b.checkWidth(400, "dialog")
	b.typeToken("half")
	evaluate[bool](b, `refresh().then(() => true)`)
	require.False(t, sentEarly.Load())
	b.typeToken(token)
	b.click("#confirm")
	b.waitFor("#result", "^Redelivered 3 dead letters")
	b.click("#cancel")
	b.waitUntil(`!document.querySelector("#problems").innerText.includes("dead letter")`)

	t.Log("Names and errors stay text, and a refresh keeps the focus.")
	markup := `<img src=x onerror="window.ran=1"><b>` + strings.Repeat("w", 200)
	require.NoError(t, handler.Add(admin.Check(markup, func(context.Context) error { return errors.New("</script>\u202e" + markup) })))
	evaluate[bool](b, `(window.focused = document.querySelector("[data-title=leases] button")).focus(), true`)
	b.waitFor("#problems li", `^Error\s*<img src=x .*w\s*</script>\\u202e<img`)
	require.True(t, evaluate[bool](b, `!window.ran && !document.querySelector("img") && document.activeElement === window.focused`))
	b.checkWidth(400, "markup")
	b.checkWidth(1400, "markup")
	require.True(t, evaluate[bool](b, `performance.getEntriesByType("resource").every(r => r.name.startsWith(location.href))`))

	t.Log("The page says when the node is gone.")
	server.Close()
	b.waitFor("#connection", "^no answer since")
	b.waitUntil(`document.querySelector("main").classList.contains("stale")`)
	b.waitFor("#headline", "^The node has not answered since")
	b.checkWidth(1400, "no-answer")

	t.Log("A read-only node has no buttons.")
	readOnly := httptest.NewServer(must(admin.New(admin.Config{}, s.parts...)))
	defer readOnly.Close()
	require.NoError(t, chromedp.Do(b.ctx, chromedp.Navigate(readOnly.URL)))
	b.waitFor("#access", "read-only")
	require.True(t, evaluate[bool](b, `!document.querySelector("main button")`))

	t.Log("Another site cannot make a change, although the browser is authorized.")
	target := must(admin.New(admin.Config{Authorize: admin.Loopback, Logger: slog.New(slog.DiscardHandler)}, s.parts...))
	codes := make(chan int, 1)
	victim := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		w := httptest.NewRecorder()
		target.ServeHTTP(w, r)
		codes <- w.Code
	}))
	defer victim.Close()
	other := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, "<!doctype html>") }))
	defer other.Close()
	require.NoError(t, chromedp.Do(b.ctx, chromedp.Navigate(other.URL)))
	evaluate[bool](b, fmt.Sprintf(`fetch("%s/v1/queue/delete-topic", {method: "POST", mode: "no-cors", body: '{"topic":"mail"}'}).then(() => true)`, victim.URL))
	require.Equal(t, http.StatusForbidden, <-codes)
	require.Len(t, s.queue.Topics(), 2)
}

func TestPageWithAToken(t *testing.T) {
	s := startShop(t)
	var secret atomic.Pointer[string]
	var requests atomic.Int32
	setSecret := func(text string) { secret.Store(&text) }
	setSecret(token)
	authorize := func(r *http.Request) (string, error) {
		requests.Add(1)
		return admin.Token(*secret.Load())(r)
	}
	server := httptest.NewServer(must(admin.New(admin.Config{Node: "shop-0", Authorize: authorize, Logger: slog.New(slog.DiscardHandler)}, s.parts...)))
	defer server.Close()
	const asks, isStale = `document.querySelector("dialog").open`, `document.querySelector("main").classList.contains("stale")`

	t.Log("The page shows nothing but the reason, and sends nothing while the user types.")
	b := openBrowser(t, server.URL)
	b.waitFor("#result", "^this request needs a token$")
	b.waitFor("main", `^The node refuses to show its status: this request needs a token\s*$`)
	b.checkWidth(400, "token")
	b.typeToken("wrong €")
	evaluate[bool](b, `refresh().then(() => true)`)
	require.EqualValues(t, 1, requests.Load())
	b.click("#confirm")
	b.waitFor("#result", "^the token is wrong$")
	b.typeToken(token)
	b.click("#confirm")
	b.waitFor("#connection", "^live$")
	b.waitFor("main", `(?s)^No problems.*daily-report`)
	require.False(t, evaluate[bool](b, asks+"||"+isStale+`|| !document.querySelector("#json").hidden`))

	t.Log("After the token has changed, the data is marked as old, also if the user cancels.")
	setSecret("the next token €")
	b.waitUntil(asks)
	b.waitFor("#result", "^the token is wrong$")
	b.click("#cancel")
	b.waitFor("#connection", "^refused$")
	b.waitFor("#headline", "refuses to show its status: the token is wrong. Reload the page to enter a token.$")
	require.True(t, evaluate[bool](b, "!"+asks+"&&"+isStale), "the dialog stays closed")
	b.checkWidth(1400, "token-changed")
	require.NoError(t, chromedp.Do(b.ctx, chromedp.Navigate(server.URL)))
	b.waitFor("#result", "^this request needs a token$")
	b.typeToken("the next token €")
	b.click("#confirm")
	b.waitFor("#connection", "^live$")

	t.Log("If the token changes during a question, the question stays and asks for it.")
	b.click("[data-title=leases] button")
	setSecret("the third token")
	b.waitFor("#connection", "^refused$")
	b.click("#confirm")
	b.waitFor("#result", "^the token is wrong$")
	b.waitFor("#question", "compactor")
	b.typeToken("the third token")
	b.click("#confirm")
	b.waitUntil(`document.querySelector("#result").dataset.tone == "good"`)
	b.waitFor("#connection", "^live$")
}

func TestPageOfTheLastNode(t *testing.T) {
	s := startShop(t)
	handler := must(admin.New(admin.Config{Node: "shop-0"}, s.parts[:2]...))
	var answers atomic.Bool
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/" && !answers.Load() {
			http.Error(w, "no answer", http.StatusBadGateway)
			return
		}
		handler.ServeHTTP(w, r)
	}))
	defer server.Close()
	b := openBrowser(t, server.URL)
	b.waitFor("main", `^The node does not answer\s*$`)
	answers.Store(true)
	b.waitFor("main", `(?s)^No problems.*Ready for requests\s*yes.*3 of 3 members`)

	s.crash[1]()
	s.crash[2]()
	b.waitFor("[data-title=members]", `(?s)2 silent members.*shop-0\s+alive.*shop-1\s+does not answer.*shop-2\s+does not answer`)
	b.checkWidth(1400, "last-node")
}

// A browser is a tab of a headless Chromium.
type browser struct {
	t   *testing.T
	ctx context.Context
}

func openBrowser(t *testing.T, url string) browser {
	options := append(chromedp.DefaultExecAllocatorOptions[:], chromedp.DisableGPU, chromedp.WSURLReadTimeout(timeout),
		chromedp.Flag("disable-component-update", true), chromedp.Flag("host-resolver-rules", "MAP * ~NOTFOUND, EXCLUDE 127.0.0.1"))
	ctx, closeBrowser := chromedp.NewExecAllocator(context.Background(), options...)
	t.Cleanup(closeBrowser)
	ctx, closeTab := chromedp.NewContext(ctx)
	t.Cleanup(closeTab)
	require.NoError(t, chromedp.Do(ctx, chromedp.EmulateViewport(1400, 900), chromedp.Navigate(url)), "the test needs Chromium")
	return browser{t, ctx}
}

func evaluate[T any](b browser, script string) T {
	b.t.Helper()
	value, err := chromedp.Run(b.ctx, chromedp.Evaluate[T](script, chromedp.EvalAwaitPromise))
	require.NoError(b.t, err, script)
	return value
}

// click does not use coordinates, because the page may change between finding and clicking them.
func (b browser) click(selector string) {
	b.t.Helper()
	evaluate[bool](b, fmt.Sprintf(`document.querySelector(%q).click(), true`, selector))
}

// typeToken replaces the text of the token's field, which must have the focus.
func (b browser) typeToken(text string) {
	b.t.Helper()
	require.True(b.t, evaluate[bool](b, `document.activeElement.id == "token" && document.activeElement.checkVisibility()`))
	evaluate[string](b, fmt.Sprintf(`document.activeElement.value = %q`, text))
}

// waitFor waits until the visible text of an element matches a pattern.
func (b browser) waitFor(selector, pattern string) {
	b.t.Helper()
	require.EventuallyWithT(b.t, func(t *assert.CollectT) {
		assert.Regexp(t, pattern, evaluate[string](b, fmt.Sprintf(`document.querySelector(%q)?.innerText ?? ""`, selector)))
	}, timeout, interval, selector)
}

// waitUntil waits until a JavaScript expression is true.
func (b browser) waitUntil(condition string) {
	b.t.Helper()
	require.Eventually(b.t, func() bool { return evaluate[bool](b, condition) }, timeout, interval, condition)
}

// checkWidth checks that nothing is cut off in a window, and that the problems are above all tables.
func (b browser) checkWidth(width int64, picture string) {
	b.t.Helper()
	require.NoError(b.t, chromedp.Do(b.ctx, chromedp.EmulateViewport(width, 700)))
	b.waitUntil(fmt.Sprintf(`innerWidth == %d`, width))
	if *screenshots != "" {
		png, err := chromedp.Run(b.ctx, chromedp.FullScreenshot(100))
		require.NoError(b.t, err)
		require.NoError(b.t, os.WriteFile(filepath.Join(*screenshots, fmt.Sprintf("admin-%s-%d.png", picture, width)), png, 0o644))
	}
	require.True(b.t, evaluate[bool](b, `[...document.querySelectorAll("html, .card, dialog")].every(e => e.scrollWidth <= e.clientWidth)`), "%s at %d", picture, width)
	require.True(b.t, evaluate[bool](b, `document.querySelector("#problems").getBoundingClientRect().bottom < document.querySelector("#tables").getBoundingClientRect().top`))
}
