package operate

import (
	"flag"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/server"
)

// A deployment is a page with a file that lasts, and with a command for the first start.
type deployment struct {
	page, language string
	voters         []string
}

var (
	kubernetes = deployment{"kubernetes.md", "yaml", []string{"stock-0", "stock-1", "stock-2"}}
	systemd    = deployment{"deployment.md", "ini", []string{"a", "b", "c"}}
)

func (d deployment) lastingFile() string {
	_, file, _ := strings.Cut(string(must(os.ReadFile("../../docs/"+d.page))), "```"+d.language+"\n")
	file, _, _ = strings.Cut(file, "```")
	return file
}

// config returns the voters, the seeds and the directory that the lasting file sets.
func (d deployment) config(t *testing.T) (config server.Config) {
	flags := flag.NewFlagSet("stock", flag.ContinueOnError)
	config.RegisterFlags(flags)
	require.NoError(t, flags.Parse(regexp.MustCompile(`-(voters|seeds|dir)=\S*`).FindAllString(d.lastingFile(), -1)))
	return config
}

func TestDeploymentsWaitForTheCommandOfTheirPage(t *testing.T) {
	t.Parallel()
	for _, d := range []deployment{kubernetes, systemd} {
		t.Run(d.page, func(t *testing.T) {
			config := d.config(t)
			require.Equal(t, d.voters, config.Voters)
			require.NotEmpty(t, config.Seeds, "a server without seeds does not wait")
			require.NotRegexp(t, `\binit\b`, d.lastingFile())
			script := localKubectl + strings.ReplaceAll(scriptFrom(t, d.page, "parley init "+config.Dir), config.Dir, "a")

			c := newCluster(t, "raft", "a", "b", "c")
			c.start(abc, "a", "b", "c")
			c.await(3, "parley init", "parley status -addr $a")
			c.run(0, "continued", script)
			c.waitReady("a", "b", "c")
			c.run(1, "has data already", script)
		})
	}
}

// The nodes keep their voters in all three starts.
func TestNodesWithoutTheirVolumesWaitAndSayWhy(t *testing.T) {
	c := startFilled(t, "raft")
	c.kill("a", "b", "c")
	c.run(0, "", "mkdir unmounted; mv a b c unmounted")
	c.start(abc, "a", "b", "c")
	for _, name := range []string{"a", "b", "c"} {
		c.await(3, "is empty.*mount its volumes.*parley init", "parley status -addr $"+name)
	}
	c.run(3, "(?m)^no", "parley ready -wait 4s -addr $a") // ten election timeouts
	c.await(0, "mount its volumes", "cat a.log")

	c.kill("a", "b", "c")
	c.run(0, "", "rm -r a b c; mv unmounted/* .")
	c.start(abc, "a", "b", "c")
	c.waitReady("a", "b", "c")
	c.requireKeys("b", 15)
}

// Back up and restore, with the commands of docs/raft-operations.md.
func TestRestoreByTheRunbookWaitsForItsOperator(t *testing.T) {
	const page = "raft-operations.md"
	c := startFilled(t, "raft")
	c.await(0, "continued", "export PARLEY_ADDR=$a\n"+scriptFrom(t, page, "-part state"))
	c.write("a", 15, 17)
	c.loseDisk("a", "b", "c")
	for _, name := range []string{"a", "b", "c"} {
		onNode := strings.NewReplacer("-name a", "-name "+name, "DIR", name)
		c.run(0, "continued", onNode.Replace(scriptFrom(t, page, "state.backup DIR/state")))
	}
	c.start(abc, "a", "b", "c")
	c.await(3, "only a backup.*parley init", "parley status -addr $b")
	c.run(3, "(?m)^no", "parley ready -wait 4s -addr $b")
	c.run(0, "continued", strings.ReplaceAll(scriptFrom(t, page, "\tparley init DIR"), "DIR", "b"))
	c.waitReady("a", "b", "c")
	c.requireKeys("c", 15)
}
