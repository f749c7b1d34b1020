package hosting

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/chromedp/chromedp"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestLivePage(t *testing.T) {
	n := startNode(t)
	n.addTenant("acme")
	n.addTenant("acme-2")
	n.deploy("acme", "web:1", "Grüße, 你好")
	n.deploy("acme-2", "foreign:1", "")

	b := open(t, "http://"+n.address)
	b.waitFor("#status", "^Sign in")
	b.signIn("wrong")
	b.waitFor("#status", "no tenant has this key")
	b.signIn(keyOf("acme"))
	b.waitFor("#status", "^Live$")
	b.waitFor("tbody", `^2\tweb\tweb:1\tsucceeded\tGrüße, 你好$`)
	require.Empty(t, evaluate[string](b, `document.cookie`), "no script can read the session")

	t.Log("Changes arrive, newest first. Text stays text, and the other tenant stays hidden.")
	const markup = `<b>bold</b><img src=x onerror="document.title='ran'">`
	n.deploy("acme-2", "foreign:2", "")
	n.deploy("acme", "<i>untagged</i>", markup)
	n.deploy("acme", "web:2", strings.Repeat("long", 50))
	b.waitFor("tbody", `^4\tweb\tweb:2\tsucceeded\t(long)+\n3\tweb\t<i>untagged</i>\tfailed\t`+regexp.QuoteMeta(markup)+`\n2\t.*$`)
	require.Zero(t, evaluate[int](b, `document.querySelectorAll("td *").length`))
	require.Equal(t, "Deployments", evaluate[string](b, `document.title`))
	b.checkWidth(400)
	b.checkWidth(1200)

	t.Log("The page says when it is out of date, and goes on after a kill.")
	require.Error(t, n.stop(syscall.SIGKILL))
	b.waitFor("#status", "out of date")
	n.start()
	n.deploy("acme", "web:3", "")
	b.waitFor("tbody", `^5\tweb\tweb:3\t.*\n4\t.*\n3\t.*\n2\t.*$`)
	b.waitFor("#status", "^Live$")

	t.Log("The open page delays no shutdown. When its session has ended, it drops its rows.")
	n.setKey("acme", keyOf("replaced"))
	require.NoError(t, n.stop(syscall.SIGTERM))
	n.start()
	b.waitFor("#status", "^Sign in")
	require.Zero(t, evaluate[int](b, `document.querySelectorAll("td").length`))
	b.signIn(keyOf("acme-2"))
	b.waitFor("tbody", `^3\tweb\tforeign:2\t.*\n2\tweb\tforeign:1\t.*$`)
}

// A browser is a tab of a headless Chromium.
type browser struct {
	t   *testing.T
	ctx context.Context
}

func open(t *testing.T, url string) browser {
	options := append(chromedp.DefaultExecAllocatorOptions[:], chromedp.DisableGPU, chromedp.WSURLReadTimeout(timeout),
		chromedp.Flag("disable-component-update", true), chromedp.Flag("no-proxy-server", true),
		chromedp.Flag("host-resolver-rules", "MAP * ~NOTFOUND, EXCLUDE "+host))
	ctx, closeBrowser := chromedp.NewExecAllocator(context.Background(), options...)
	t.Cleanup(closeBrowser)
	ctx, closeTab := chromedp.NewContext(ctx)
	t.Cleanup(closeTab)
	require.NoError(t, chromedp.Do(ctx, chromedp.Navigate(url)), "the test needs Chromium")
	return browser{t, ctx}
}

func evaluate[T any](b browser, script string) T {
	b.t.Helper()
	value, err := chromedp.Run(b.ctx, chromedp.Evaluate[T](script))
	require.NoError(b.t, err, script)
	return value
}

func (b browser) signIn(key string) {
	b.t.Helper()
	require.True(b.t, evaluate[bool](b, `document.querySelector("form").checkVisibility()`))
	evaluate[bool](b, fmt.Sprintf(`document.querySelector("input").value = %q, document.querySelector("button").click(), true`, key))
}

// waitFor waits until the visible text of an element matches a pattern.
func (b browser) waitFor(selector, pattern string) {
	b.t.Helper()
	require.EventuallyWithT(b.t, func(t *assert.CollectT) {
		text := evaluate[string](b, fmt.Sprintf(`document.querySelector(%q).innerText`, selector))
		assert.Regexp(t, pattern, strings.TrimRight(text, "\n"))
	}, timeout, interval, selector)
}

// checkWidth checks that nothing is cut off in a window.
func (b browser) checkWidth(width int64) {
	b.t.Helper()
	require.NoError(b.t, chromedp.Do(b.ctx, chromedp.EmulateViewport(width, 500)))
	fits := fmt.Sprintf(`innerWidth == %d && document.documentElement.scrollWidth <= innerWidth`, width)
	require.Eventually(b.t, func() bool { return evaluate[bool](b, fits) }, timeout, interval, fits)
	if *screenshots != "" {
		picture, err := chromedp.Run(b.ctx, chromedp.FullScreenshot(100))
		require.NoError(b.t, err)
		require.NoError(b.t, os.WriteFile(filepath.Join(*screenshots, fmt.Sprintf("hosting-%d.png", width)), picture, 0o644))
	}
}
