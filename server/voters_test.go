package server_test

import (
	"fmt"
	"log/slog"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/transport/sim"
)

func TestVoterWithAStrayCharacterIsAcceptedWithAWarning(t *testing.T) {
	for _, row := range []struct {
		name, node, voters string
		want               []string
	}{
		{"semicolons", "a", "a;b;c", []string{"a;b;c"}},
		{"byte order mark", "a", "\ufeffa,b,c", []string{"\ufeffa"}},
		{"double quotes", "a", `"a,b,c"`, []string{`"a`, `c"`}},
		{"single quotes", "a", `'a,b,c'`, []string{`'a`, `c'`}},
		{"typographic quotes", "a", `“a,b,c”`, []string{`“a`, `c”`}},
		{"own name in quotes too", `"a"`, `"a,b,c"`, []string{`"a`, `c"`}},
		{"plain names", "a", "a, b-1.internal,zürich_2", nil},
	} {
		t.Run(row.name, func(t *testing.T) {
			var log strings.Builder
			config := configure(t, "-name", row.node, "-voters", row.voters, "-plaintext", "-seeds", "a:7946", "-listen", ":7946")
			config.Logger = slog.New(slog.NewTextHandler(&log, nil))
			sim.Run(t, sim.Config{Seed: 1}, func(w *sim.World) {
				config.Machine = w.Join("a")
				require.NoError(w.T(), start(w.T(), config).Close())
			})
			require.Equal(t, len(row.want), strings.Count(log.String(), "with commas only"), log.String())
			for _, voter := range row.want {
				require.Regexp(t, `level=WARN .*with commas only.* voter=(\Q`+voter+`\E|\Q`+fmt.Sprintf("%q", voter)+`\E)\n`, log.String())
			}
		})
	}
}
