package operate

import (
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"
)

// This test follows the steps for Pebble in docs/quorum-operations.md. It operates examples/kv, so that this
// module does not depend on Pebble.

// kvCommand returns the command of a node of the kind "kv".
func kvCommand(n *node, flags, peers string) *exec.Cmd {
	line := fmt.Sprintf("serve -name %s -data %[1]s -certs certs/%[1]s -listen %s -admin %s -peers %s -with-stdin %s", n.name, n.clients, n.admin, peers, flags)
	cmd := exec.Command(filepath.Join(binDir, "kv"), strings.Fields(line)...)
	cmd.Env = append(os.Environ(), "PARLEY_TOKEN="+token)
	return cmd
}

// requestKV is request for a node of the kind "kv".
func (c *cluster) requestKV(name, method, key, value string) (string, error) {
	client := redis.NewClient(&redis.Options{Addr: c.nodes[name].clients, MaxRetries: -1})
	defer client.Close()
	if method == http.MethodPut {
		return client.Set(c.Context(), key, value, 0).Result()
	}
	value, err := client.Get(c.Context(), key).Result()
	if errors.Is(err, redis.Nil) {
		return "", nil
	}
	return value, err
}

func TestQuorumOnPebbleIsRestored(t *testing.T) {
	const pebble = "-engine pebble"
	c := newCluster(t, "kv", "a", "b", "c")
	output, err := exec.CommandContext(t.Context(), "go", "build", "-C", "../../examples", "-o", binDir, "./kv").CombinedOutput()
	require.NoError(t, err, "%s", output)
	c.start(pebble, "a", "b", "c")
	c.waitReady("a", "b", "c")
	c.write("a", 0, 10)

	// Back up.
	for _, name := range []string{"a", "b", "c"} {
		c.await(0, "Saved", fmt.Sprintf("parley backup %s.backup -addr $%[1]s", name))
	}
	unpack := func(name string) {
		c.run(0, "", fmt.Sprintf("mkdir -p %s/quorum.pebble; tar -xf %[1]s.backup -C %[1]s/quorum.pebble", name))
	}

	// Restore one node. It copies what is newer than its backup.
	c.write("a", 10, 12)
	c.loseDisk("b")
	unpack("b")
	c.start(pebble+" -restored", "b")
	c.waitReady("b")
	c.await(0, `\n +b +ready +12 `, "parley members -addr $b")

	// The data of the running nodes is deleted. An export still has all keys.
	c.await(0, "", "rm -rf a b c")
	c.await(3, "files of this node are lost", "parley status -addr $a")
	c.await(0, "Saved", "parley export keys.export -yes -addr $a")
	c.run(0, "^12\n$", "grep -ao 'value-[0-9]' keys.export | wc -l")

	// Restore all nodes. The writes since the backups are lost.
	c.loseDisk("a", "b", "c")
	for _, name := range []string{"a", "b", "c"} {
		unpack(name)
	}
	c.start(pebble+" -restored", "a", "b", "c")
	c.waitReady("a", "b", "c")
	c.requireKeys("c", 10)

	// Change to bolt.
	c.loseDisk("a")
	c.start("-engine bolt", "a")
	c.waitReady("a")
	c.await(0, `\n +a +ready +10 `, "test -f a/quorum.db; parley members -addr $a")
}
