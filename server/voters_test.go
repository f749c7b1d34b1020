package server_test

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/server"
	"github.com/parley-go/parley/transport/sim"
)

func TestVoterWithAStrayCharacterIsRefused(t *testing.T) {
	for _, row := range []struct{ name, node, voters, refused string }{
		{"semicolons", "a", "a;b;c", "a;b;c"},
		{"byte order mark", "a", "\ufeffa,b,c", "\ufeffa"},
		{"double quotes", "a", `"a,b,c"`, `"a`},
		{"single quotes", "a", `'a,b,c'`, `'a`},
		{"typographic quotes", "a", `“a,b,c”`, `“a`},
		{"own name without a quote", "b", `"a,b,c"`, `"a`},
	} {
		t.Run(row.name, func(t *testing.T) {
			config := configure(t, "-name", row.node, "-voters", row.voters, "-plaintext", "-seeds", "a:7946", "-listen", ":7946")
			sim.Run(t, sim.Config{Seed: 1}, func(w *sim.World) {
				config.Machine = w.Join(row.node)
				_, err := server.Start(config)
				require.ErrorIs(w.T(), err, raft.ErrInvalid)
				require.ErrorContains(w.T(), err, fmt.Sprintf("the name %q has a semicolon", row.refused))

				config.Voters = []string{row.node, "b-1.internal", "zürich_2"}
				require.NoError(w.T(), start(w.T(), config).Close())
			})
		})
	}
}
