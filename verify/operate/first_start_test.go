package operate

import (
	"flag"
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/server"
)

// A deployment is a page with a lasting file, and with a command that names the voters for one start.
type deployment struct {
	page, language string
	variable       string // as the lasting file refers to it
	sources        string // a pattern for the empty default, and for the optional source that overrides it
}

var (
	kubernetes = deployment{
		page: "kubernetes.md", language: "yaml", variable: "$(FIRST_VOTERS)",
		sources: `(?s)name: stock-defaults\ndata: {FIRST_VOTERS: ""}.*{name: stock-defaults}.*{name: stock-first-start, optional: true}`,
	}
	systemd = deployment{
		page: "deployment.md", language: "ini", variable: "${FIRST_VOTERS}",
		sources: `(?s)\nEnvironment=FIRST_VOTERS=\n.*\nEnvironmentFile=-/run/stock-first-start\n`,
	}
)

func (d deployment) lastingFile() string {
	_, file, _ := strings.Cut(string(must(os.ReadFile("../../docs/"+d.page))), "```"+d.language+"\n")
	file, _, _ = strings.Cut(file, "```")
	return file
}

// voters returns Config.Voters of a program that has only the flags of package server.
func (d deployment) voters(t *testing.T, value string) []string {
	var config server.Config
	flags := flag.NewFlagSet("stock", flag.ContinueOnError)
	config.RegisterFlags(flags)
	file := strings.ReplaceAll(d.lastingFile(), d.variable, value)
	require.NoError(t, flags.Parse(regexp.MustCompile(`-voters=\S*`).FindAllString(file, -1)))
	return config.Voters
}

func TestDeploymentsNameNoVoters(t *testing.T) {
	for _, d := range []deployment{kubernetes, systemd} {
		t.Run(d.page, func(t *testing.T) {
			require.Regexp(t, d.sources, d.lastingFile())
			require.Empty(t, d.voters(t, ""))
			require.Equal(t, []string{"a", "b", "c"}, d.voters(t, "a,b,c"))
		})
	}
}

// firstStartStandIn replaces kubectl, systemctl and parley. The file stock-first-start is the ConfigMap too.
// The file "started" has what the nodes have read at their restart. The last wait ends as $ending says.
const firstStartStandIn = `#!/bin/sh
case "$1 $2" in
"create configmap") echo "${4#--from-literal=}" >"$3" ;;
"delete configmap") kill -INT $$; rm -f "$3" ;; # a second Ctrl-C
"delete pod" | "restart stock") cp stock-first-start started ;;
"rollout status" | "ready -wait") eval "$ending" ;;
esac
`

func TestFirstStartTakesTheVotersBack(t *testing.T) {
	t.Parallel()
	for _, d := range []deployment{kubernetes, systemd} {
		for _, shell := range []string{"sh", "bash"} {
			t.Run(d.page+" in "+shell, func(t *testing.T) {
				c := newCluster(t, "raft", "a")
				script := strings.ReplaceAll(scriptFrom(t, d.page, "trap "), "/run/", "")
				require.NoError(t, os.WriteFile(c.path("script"), []byte(script), 0o600))
				for _, program := range []string{"kubectl", "systemctl", "parley"} {
					require.NoError(t, os.WriteFile(c.path(program+".text"), []byte(firstStartStandIn), 0o600))
					c.run(0, "", "install "+program+".text "+program) // a file that this process has written can be busy
				}
				for ending, status := range map[string]int{
					"exit 0": 0, "exit 1": 1, "kill -INT $PPID $$": 1, "kill -HUP $PPID $$": 1, "kill -TERM $PPID $$": 1,
				} {
					// A shell cannot trap a signal that it inherits as ignored, as under nohup.
					c.run(status, "", fmt.Sprintf("PATH=$PWD:$PATH ending='%s' env --default-signal %s -e script", ending, shell))
					c.run(0, `^FIRST_VOTERS=(a,b,c|stock-0,stock-1,stock-2)\n$`, "cat started; rm started")
					require.NoFileExists(t, c.path("stock-first-start"), ending)
				}
			})
		}
	}
}
