// Package hosting tests examples/hosting from the outside, with a real process and a real browser. The
// tests need bash, curl, openssl and Chromium (Debian package chromium).
//
//	go test ./hosting
//	go test ./hosting -screenshots /tmp   # also saves the page at two widths
package hosting

import (
	"flag"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"
)

var screenshots = flag.String("screenshots", "", "save pictures of the page in this `directory`")

const (
	timeout       = 2 * time.Minute // for each condition
	interval      = 50 * time.Millisecond
	operatorToken = "the-token-of-the-operator"
)

// host is a loopback address of this process alone, so that nothing takes a port while the node is stopped.
var host = fmt.Sprintf("127.%d.%d.2", 1+os.Getpid()/256%250, os.Getpid()%256)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func TestCommandsOfTheReadme(t *testing.T) {
	page, err := os.ReadFile("../../examples/hosting/README.md")
	require.NoError(t, err)
	block := regexp.MustCompile("(?s)```bash\n(.*?)```").FindSubmatch(page)
	require.NotNil(t, block)
	address := freeAddress(t)
	script := strings.NewReplacer(
		"/tmp/", t.TempDir()+"/",
		"127.0.0.1:8080", address,
		"-plaintext", "-plaintext "+strings.Join(addressFlags(address), " "),
	).Replace(string(block[1]))

	cmd := exec.Command("bash", "-ec", "trap 'kill $!; wait' EXIT\n"+script)
	cmd.Dir = "../.."
	cmd.Env = append(os.Environ(), "no_proxy=*")
	output, err := cmd.CombinedOutput()
	require.NoError(t, err, "%s", output)
	require.Regexp(t, `\{"items":\[\{"id":2,.*"note":"the first one"`, string(output))
}

func freeAddress(t *testing.T) string {
	l, err := net.Listen("tcp", host+":0")
	require.NoError(t, err)
	defer l.Close()
	return l.Addr().String()
}

func addressFlags(api string) []string {
	return []string{"-http", api, "-listen", "127.0.0.1:0", "-admin", "127.0.0.1:0"}
}

// A node is examples/hosting as a cluster of one.
type node struct {
	t            *testing.T
	dir, address string
	cmd          *exec.Cmd
}

func startNode(t *testing.T) *node {
	n := &node{t: t, dir: t.TempDir(), address: freeAddress(t)}
	out, err := exec.Command("go", "build", "-C", "../../examples", "-o", n.dir, "./hosting").CombinedOutput()
	require.NoError(t, err, "%s", out)
	n.start()
	return n
}

func (n *node) start() {
	flags := []string{"-name", "a", "-voters", "a", "-plaintext", "-dir", filepath.Join(n.dir, "data")}
	cmd := exec.Command(filepath.Join(n.dir, "hosting"), append(flags, addressFlags(n.address)...)...)
	cmd.Env = append(os.Environ(), "HOSTING_TOKEN="+operatorToken)
	cmd.Stderr = n.t.Output()
	require.NoError(n.t, cmd.Start())
	n.t.Cleanup(func() {
		_ = cmd.Process.Kill() // both fail if the process has been stopped
		_ = cmd.Wait()
	})
	n.cmd = cmd
}

// stop sends a signal, and returns how the process has ended.
func (n *node) stop(signal syscall.Signal) error {
	require.NoError(n.t, n.cmd.Process.Signal(signal))
	return n.cmd.Wait()
}

// send repeats a request until it succeeds. Its idempotency key is name.
func (n *node) send(method, path, token, name, body string) {
	n.t.Helper()
	client := http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
	require.EventuallyWithT(n.t, func(t *assert.CollectT) {
		r, err := http.NewRequest(method, "http://"+n.address+path, strings.NewReader(body))
		require.NoError(t, err)
		r.Header.Set("Authorization", "Bearer "+token)
		r.Header.Set("Idempotency-Key", name)
		response, err := client.Do(r)
		require.NoError(t, err)
		defer response.Body.Close()
		answer, err := io.ReadAll(response.Body)
		require.NoError(t, err)
		require.Equal(t, http.StatusOK, response.StatusCode, "%s", answer)
	}, timeout, interval)
}

func keyOf(name string) string { return "the-secret-api-key-of-the-tenant-" + name }

func (n *node) setKey(tenant, key string) {
	n.send(http.MethodPut, "/tenants/"+tenant, operatorToken, "", fmt.Sprintf(`{"key": %q}`, key))
}

func (n *node) addTenant(name string) {
	n.setKey(name, keyOf(name))
	n.send(http.MethodPost, "/apps", keyOf(name), "web", `{"name": "web"}`)
}

func (n *node) deploy(tenant, image, note string) {
	n.send(http.MethodPost, "/apps/web/deployments", keyOf(tenant), image, fmt.Sprintf(`{"image": %q, "note": %q}`, image, note))
}
