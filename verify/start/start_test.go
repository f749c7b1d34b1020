// Package start follows README.md and docs/getting-started.md as a reader does: it saves their code
// in a new module, and runs their commands. It also builds the examples that users are told to copy.
package start

import (
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

var fileName = regexp.MustCompile("`(\\w+\\.go)`")

// folderWithClone returns a new folder that has this repository under the name parley.
func folderWithClone(t *testing.T) string {
	clone, err := filepath.Abs("../..")
	require.NoError(t, err)
	top := t.TempDir()
	require.NoError(t, os.Symlink(clone, filepath.Join(top, "parley")))
	return top
}

func shell(t *testing.T, dir, script string) (string, error) {
	cmd := exec.CommandContext(t.Context(), "sh", "-ec", script)
	cmd.Dir = dir
	output, err := cmd.CombinedOutput()
	return string(output), err
}

// withFreePorts replaces the addresses in the page with some that no other program uses. This
// process has a loopback address of its own, so that nothing takes a port while its node is stopped.
func withFreePorts(t *testing.T, page string) string {
	host := fmt.Sprintf("127.%d.%d.1", 1+os.Getpid()/256%250, os.Getpid()%256)
	for port := 7001; port <= 7003; port++ {
		l, err := net.Listen("tcp", host+":0")
		require.NoError(t, err)
		defer l.Close()
		page = strings.ReplaceAll(page, fmt.Sprint("127.0.0.1:", port), l.Addr().String())
	}
	return page
}
