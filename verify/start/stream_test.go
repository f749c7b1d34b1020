//go:build linux

package start

import (
	"context"
	"fmt"
	"maps"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/chromedp/chromedp"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// The script of docs/tables.md runs in Chromium, behind nginx with its default buffers.
func TestBrowserFollowsATableThroughRestartsBehindNginx(t *testing.T) {
	site := startStockSite(t)
	rows := openStockPage(t, site.front)
	site.write(0)
	site.compare(rows)

	for i := range site.stops {
		site.writeDuring((i+1)%3, func() {
			site.stops[i]()
			site.start(i)
			waitUntilReady(t, site.http)
		})
		site.compare(rows)
	}

	t.Log("All servers stop, so the browser gets a 502 and gives up its EventSource.")
	for _, stop := range site.stops {
		stop()
	}
	require.Eventually(t, func() bool { return site.streams(`502 .*`) > 0 }, time.Minute, 50*time.Millisecond)
	assert.Equal(t, 1, site.streams(`200 -`), "only the first stream has begun without a cursor")
	assert.Positive(t, site.streams(`200 \w+-\w+`), "the others have resumed")
	for i := range site.stops {
		site.start(i)
	}
	waitUntilReady(t, site.http)
	for range 3 {
		site.write(0)
	}
	site.compare(rows)
	t.Logf("%d writes, %d rows", site.writes, len(site.rows))
}

// A stockSite is three processes of testdata/stock behind nginx.
type stockSite struct {
	t           *testing.T
	dir, front  string
	peers, http []string
	stops       [3]func()

	writes int
	rows   map[string]int // what the writes must have left
}

const stockNginxConfig = `daemon off; master_process off; pid nginx.pid; error_log stderr crit; events {}
http {
	client_body_temp_path temp; proxy_temp_path temp; fastcgi_temp_path temp; uwsgi_temp_path temp; scgi_temp_path temp;
	log_format streams '$uri $status $http_last_event_id';
	access_log access.log streams;
	upstream stock { server %s max_fails=0; server %s max_fails=0; server %s max_fails=0; }
	server { listen %s; location / { proxy_pass http://stock; } }
}`

func startStockSite(t *testing.T) *stockSite {
	nginx := findNginx(t)
	s := &stockSite{t: t, dir: t.TempDir(), rows: map[string]int{}}
	s.peers = strings.Fields(withFreePorts(t, "127.0.0.1:7001 127.0.0.1:7002 127.0.0.1:7003"))
	for _, addr := range s.peers {
		s.http = append(s.http, strings.Replace(addr, ".1:", ".2:", 1))
	}
	s.front = strings.Replace(s.peers[0], ".1:", ".3:", 1)

	output, err := exec.Command("go", "build", "-o", s.dir, "./testdata/stock").CombinedOutput()
	require.NoError(t, err, "%s", output)
	manual, err := os.ReadFile("../../docs/tables.md")
	require.NoError(t, err)
	script := regexp.MustCompile("(?s)```js\n(.*?)```").FindSubmatch(manual)
	require.NotNil(t, script)
	page := fmt.Appendf(nil, "<!DOCTYPE html><script>%s</script>", script[1])
	require.NoError(t, os.WriteFile(filepath.Join(s.dir, "index.html"), page, 0o600))
	config := fmt.Appendf(nil, stockNginxConfig, s.http[0], s.http[1], s.http[2], s.front)
	require.NoError(t, os.WriteFile(filepath.Join(s.dir, "nginx.conf"), config, 0o600))

	startProcess(t, s.dir, nginx, "-p", s.dir, "-c", "nginx.conf")
	s.start(0, "-new")
	s.start(1)
	s.start(2)
	waitUntilReady(t, append([]string{s.front}, s.http...))
	return s
}

func (s *stockSite) start(i int, flags ...string) {
	name := fmt.Sprint("n", i)
	flags = append(flags, "-name", name, "-dir", name, "-voters", "n0,n1,n2", "-plaintext",
		"-listen", s.peers[i], "-seeds", strings.Join(s.peers, ","), "-http", s.http[i])
	s.stops[i] = startProcess(s.t, s.dir, "./stock", flags...)
}

// write adds a row. Each third call deletes an earlier one instead.
func (s *stockSite) write(node int) {
	s.writes++
	var err error
	if s.writes%3 == 0 {
		key := fmt.Sprintf("%06d", s.writes-2)
		delete(s.rows, key)
		_, err = fetch(http.MethodDelete, s.http[node], "/rows/"+key)
	} else {
		key := fmt.Sprintf("%06d", s.writes)
		s.rows[key] = s.writes
		_, err = fetch(http.MethodPut, s.http[node], fmt.Sprint("/rows/", key, "/", s.writes))
	}
	assert.NoError(s.t, err)
}

func (s *stockSite) writeDuring(node int, f func()) {
	var load sync.WaitGroup
	defer load.Wait()
	ctx, cancel := context.WithCancel(s.t.Context())
	defer cancel()
	load.Go(func() {
		for ctx.Err() == nil {
			s.write(node)
		}
	})
	f()
}

// compare requires that the table has the rows of the writes, and that the page gets the same.
func (s *stockSite) compare(rowsOfPage func() (string, error)) {
	var want strings.Builder
	for _, key := range slices.Sorted(maps.Keys(s.rows)) {
		fmt.Fprintf(&want, "%s,%d\n", key, s.rows[key])
	}
	stored, err := fetch(http.MethodGet, s.front, "/rows")
	require.NoError(s.t, err)
	require.Equal(s.t, want.String(), stored)
	require.EventuallyWithT(s.t, func(t *assert.CollectT) {
		shown, err := rowsOfPage()
		require.NoError(t, err)
		require.Equal(t, stored, shown)
	}, time.Minute, 100*time.Millisecond)
}

// streams counts the streams that have ended, and whose status and Last-Event-ID match a pattern.
func (s *stockSite) streams(pattern string) int {
	log, err := os.ReadFile(filepath.Join(s.dir, "access.log"))
	assert.NoError(s.t, err)
	return len(regexp.MustCompile("(?m)^/stock "+pattern+"$").FindAll(log, -1))
}

// openStockPage returns a function that reads the rows of the script, in the format of GET /rows.
func openStockPage(t *testing.T, addr string) (rows func() (string, error)) {
	host, _, err := net.SplitHostPort(addr)
	require.NoError(t, err)
	options := append(chromedp.DefaultExecAllocatorOptions[:], chromedp.DisableGPU, chromedp.WSURLReadTimeout(3*time.Minute),
		chromedp.Flag("disable-component-update", true), chromedp.Flag("no-proxy-server", true),
		chromedp.Flag("host-resolver-rules", "MAP * ~NOTFOUND, EXCLUDE "+host))
	ctx, closeBrowser := chromedp.NewExecAllocator(context.Background(), options...)
	t.Cleanup(closeBrowser)
	ctx, closeTab := chromedp.NewContext(ctx)
	t.Cleanup(closeTab)
	require.NoError(t, chromedp.Do(ctx, chromedp.Navigate("http://"+addr)), "the test needs Chromium")
	return func() (string, error) {
		return chromedp.Run(ctx, chromedp.Evaluate[string](`[...rows].sort().map(row => row + "\n").join("")`))
	}
}
