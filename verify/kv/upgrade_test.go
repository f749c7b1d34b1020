package kv

import (
	"flag"
	"fmt"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

var releasedKV = flag.String("released-kv", "", "`path` of the program kv of the last release, for TestRollingUpgrade")

// Three servers of the last release are upgraded one at a time, while clients write and read. When
// the second one is down, every majority consists of an old and a new server.
func TestRollingUpgrade(t *testing.T) {
	if *releasedKV == "" {
		t.Skip("needs the git history: run .ci/run upgrade")
	}
	for mode, start := range map[string]func(*testing.T) *cluster{
		"ap": func(t *testing.T) *cluster {
			dir := t.TempDir()
			return startCluster(t, func(name string) []string { return append(shortTimeouts(), "-data", filepath.Join(dir, name)) })
		},
		"cp": func(t *testing.T) *cluster { return startRaftCluster(t) },
	} {
		t.Run(mode, func(t *testing.T) {
			c := startReleased(t, start)
			const oldKeys = 50 // the load never writes them
			for i := range oldKeys {
				c.servers[0].doUntilSuccess(t, "SET", fmt.Sprint("old ", i), fmt.Sprint(i))
			}
			load := startLoad(t, c)
			for range 2 { // in the second round, the new servers open what they have stored
				for _, s := range c.servers {
					load.waitProgress(300)
					s.kill()
					load.waitProgress(600)
					s.start(t)
					s.waitReady(t)
					for _, other := range c.servers {
						other.doUntilSuccess(t, "SET", "written by", other.name)
					}
				}
			}
			load.stopAndCheck()
			for i := range oldKeys {
				require.Equal(t, fmt.Sprint(i), c.servers[i%3].doUntilSuccess(t, "GET", fmt.Sprint("old ", i)))
			}
		})
	}
}

// startReleased starts servers of the last release. It must not be used in a parallel test.
func startReleased(t *testing.T, start func(*testing.T) *cluster) *cluster {
	current := kvBinary
	kvBinary = *releasedKV
	defer func() { kvBinary = current }()
	return start(t)
}
