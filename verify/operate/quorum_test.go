package operate

import (
	"fmt"
	"net/http"
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"go.etcd.io/bbolt"
)

// These tests follow docs/quorum-operations.md. The comments name its sections.

// awaitKeys waits until each of some nodes is ready and stores a number of keys.
func (c *cluster) awaitKeys(count int, names ...string) {
	c.Helper()
	for _, name := range names {
		c.await(0, fmt.Sprintf(`\n +%s +ready +%d `, name, count), "parley members -part store -addr $"+name)
	}
}

func TestQuorumIsRestored(t *testing.T) {
	c := startFilled(t, "quorum")
	c.call("a", http.MethodPut, "deleted", "v")
	c.awaitKeys(16, "b")
	c.await(0, "Saved", "parley backup b.backup -addr $b")

	// Restore one node. Only a has the next writes afterwards.
	c.kill("c")
	c.run(3, "do not count: .*c", "parley can-stop -addr $b")
	c.call("a", http.MethodDelete, "deleted", "")
	c.write("a", 15, 16)
	c.loseDisk("b")
	c.start(abc, "c")
	c.run(0, "", "mkdir b; cp b.backup b/quorum.db")
	c.start(abc+" -restored", "b")
	c.waitReady("b")
	c.kill("a")
	c.requireKeys("b", 16)
	require.Empty(t, c.call("b", http.MethodGet, "deleted", ""))

	// Restore all nodes. The backups have different ages, and a has none.
	c.write("b", 16, 17)
	c.awaitKeys(17, "c")
	c.await(0, "Saved", "parley backup c.backup -addr $c")
	c.write("b", 17, 18)
	c.loseDisk("a", "b", "c")
	c.run(0, "", "mkdir b c; cp b.backup b/quorum.db; cp c.backup c/quorum.db")
	c.start(abc+" -restored", "b", "c")
	c.start(abc, "a")
	c.waitReady("a", "b", "c")
	c.requireKeys("a", 17)
}

func TestQuorumDisksAreReplaced(t *testing.T) {
	c := startFilled(t, "quorum")

	// Replace a disk.
	for _, name := range []string{"a", "b", "c"} {
		c.run(0, "yes", "parley can-stop -wait 2m -addr $"+name)
		c.loseDisk(name)
		c.start(abc, name)
		c.waitReady(name)
	}
	c.awaitKeys(15, "a", "b", "c")

	// Return the disks after an empty start.
	c.kill("a", "b", "c")
	c.run(0, "", "mkdir real; mv a b c real")
	c.start(abc, "a", "b", "c")
	c.waitReady("a", "b", "c")
	c.loseDisk("a")
	c.run(0, "", "mv real/a .")
	c.start(abc, "a")
	c.await(3, "error +store: .*cluster", "parley status -addr $a")
	c.kill("a", "b", "c")
	c.run(0, "", "mkdir empty; mv b c empty; mv real/b real/c .")
	c.start(abc, "a", "b", "c")
	c.waitReady("a", "b", "c")
	c.requireKeys("a", 15)
}

func TestQuorumMembersChange(t *testing.T) {
	c := startFilled(t, "quorum", "d", "e")

	// Grow and shrink.
	c.run(1, "start it first", "parley members add d -addr $a")
	c.start("", "d", "e")
	c.await(0, "d is a member", "parley members add d -addr $a")
	c.run(0, "a is removed", "parley members remove a -yes -addr $d")
	c.loseDisk("a")
	c.awaitKeys(15, "d")
	c.run(1, "add another node first", "parley members remove b -yes -addr $d")

	// Replace a machine, which is down for both steps.
	c.loseDisk("b")
	c.await(0, "e is a member", "parley members add e -addr $c")
	c.run(0, "", "parley members remove b -yes -addr $c")
	c.awaitKeys(15, "e")
	c.kill("c")
	c.requireKeys("e", 15)
}

// The disk of the new node is too small for its keys, and then that node is killed.
func TestQuorumChangeIsAborted(t *testing.T) {
	c := startFilled(t, "quorum", "d")
	for i := range 20 {
		c.call("a", http.MethodPut, fmt.Sprint("large-", i), strings.Repeat("x", 50_000))
	}
	c.start("", "d")
	c.await(0, `d +alive`, "parley members -addr $a")
	c.await(3, "", "parley ready -addr $d")
	c.limitFiles("d", "200000")
	c.await(5, `(?s)\[\d+ s\] store: waiting for .*file too large.*may go on`, "parley members add d -timeout 2s -addr $a")
	c.kill("d")
	c.await(3, `keys are moving .*waiting for .*\bd\b`, "parley status -addr $a")
	c.run(0, "d is removed", "parley members remove d -yes -addr $a")
	c.awaitKeys(35, "a", "b", "c")
	c.await(0, `"changing":false`, "parley members -json -addr $b")
	c.requireKeys("a", 15)
}

func TestQuorumSurvivesFullAndDamagedDisks(t *testing.T) {
	c := startFilled(t, "quorum")
	all := []string{"a", "b", "c"}

	// Free a full disk.
	c.awaitKeys(15, all...)
	for _, name := range all {
		c.limitFiles(name, "0")
	}
	_, err := c.request("a", http.MethodPut, "marked", "precious")
	require.Error(t, err)
	c.await(3, "error +store: .*file too large", "parley status -addr $a")
	c.requireKeys("a", 15)
	for _, name := range all {
		c.limitFiles(name, "unlimited")
	}
	c.call("a", http.MethodPut, "marked", "precious")
	c.run(0, "No problems", "parley status -wait 2m -addr $a")

	// Repair damage: in a value, in a key, and in a meta page.
	c.awaitKeys(16, all...)
	c.kill(all...)
	c.damage("a/quorum.db", "precious")
	c.damage("b/quorum.db", "key-12")
	file := must(os.ReadFile(c.path("c/quorum.db")))
	file[40] ^= 1
	require.NoError(t, os.WriteFile(c.path("c/quorum.db"), file, 0o600))
	c.start(abc, all...)
	c.run(0, "", "parley status -wait 2m -addr $a,$b,$c")
	c.awaitKeys(16, all...)
	c.run(0, `"damaged":0,"healed":1`, "parley members -json -addr $a")
	require.Equal(t, "precious", c.call("a", http.MethodGet, "marked", ""))
	c.requireKeys("b", 15)
}

// inspectFile returns the saved state in the file of a stopped node, and where its root page lies.
func (c *cluster) inspectFile(name string) (state string, pageSize, root int) {
	db := must(bbolt.Open(c.path(name+"/quorum.db"), 0o600, &bbolt.Options{ReadOnly: true}))
	defer db.Close()
	require.NoError(c, db.View(func(tx *bbolt.Tx) error {
		state, root = string(tx.Bucket([]byte("state")).Get([]byte("state"))), int(tx.Cursor().Bucket().Root())
		return nil
	}))
	return state, db.Info().PageSize, root
}

// requireNoStart requires that a node ends at its start, with a pattern in its log.
func (c *cluster) requireNoStart(name, pattern string) {
	c.Helper()
	c.run(0, "", "rm "+name+".log")
	c.start(abc, name)
	c.await(0, pattern, "cat "+name+".log")
	c.await(4, "no connection", "parley status -addr $"+name)
	c.kill(name)
}

// Repair damage: the rows in which the node does not start.
func TestQuorumNodesThatDoNotStartAreRepaired(t *testing.T) {
	c := startFilled(t, "quorum")
	c.awaitKeys(15, "a", "b", "c")

	// The saved state.
	c.kill("a")
	state, _, _ := c.inspectFile("a")
	c.damage("a/quorum.db", state)
	c.requireNoStart("a", "loading the state: .*quorum: corrupt.*Config.Restored")
	c.start(abc+" -restored", "a")
	c.waitReady("a")

	// The root of the file, and a file that was cut short.
	for _, damage := range []string{"dd if=/dev/zero of=b/quorum.db conv=notrunc count=1 bs=%d seek=%d", "truncate -s $((%d * %d)) b/quorum.db"} {
		c.kill("b")
		_, pageSize, root := c.inspectFile("b")
		c.run(0, "", fmt.Sprintf(damage, pageSize, root))
		c.requireNoStart("b", "quorum: corrupt")
		c.run(0, "", "mv b $(mktemp -d damaged.XXXX)")
		c.start(abc, "b")
		c.waitReady("b")
	}
	c.awaitKeys(15, "a", "b")
	c.kill("c")
	c.requireKeys("b", 15)
}

// Change N.
func TestQuorumMovesToAnotherN(t *testing.T) {
	c := startFilled(t, "quorum", "d", "e", "f", "g")
	c.start("-members d,e,f,g -replicas 4", "d", "e", "f", "g")
	c.waitReady("d", "e", "f", "g")
	c.call("d", http.MethodPut, "key-3", "replaced")
	c.await(0, "Saved", "parley export keys.export -addr $a")
	c.kill("a", "b", "c")

	c.run(1, "(?s)to store on d, e, f.*add -yes", "parley import keys.export -addr $d")
	c.await(1, "cut short", "head -c -1 keys.export > cut.export; parley import cut.export -yes -addr $d")
	require.Equal(t, "replaced", c.call("e", http.MethodGet, "key-3", ""))
	c.await(0, "Imported 15 keys", "parley import keys.export -yes -addr $d")
	c.awaitKeys(15, "d", "e", "f", "g")
	c.requireKeys("g", 15)
	c.run(0, `(?s)action=v1/export .*user=token.*sent 15 keys.*action=v1/import .*user=token.*Imported 15`, "cat a.log d.log")
}
