package main

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestAWeakerPeerIsRepeatedWithItsValue(t *testing.T) {
	sections := map[string]string{"s": `## A

| | unit | parley | like | *lazy-2, without b* | *lazy, without a* | lead |
| n=1 | op/s | **4** (1 µs) | 2 (2 µs) | 7 (3 µs) | 9 (4 µs) | 2× |
`}
	const values = "| [label](results/s.md#a) | op/s | 4 | *lazy, without a* | 9 | "
	for name, test := range map[string]struct{ peer, likeTable, want string }{
		"with a like column":    {"lazy", "A", values + "2× |\n"},
		"without a like column": {"lazy", "", values + " |\n"},
		"not in italics":        {"like", "A", ""},
	} {
		t.Run(name, func(t *testing.T) {
			w := weakerPeer{headline{"label", test.peer, "s", "A", "n=1 | op/s"}, test.likeTable}
			require.Equal(t, test.want, w.line(sections))
		})
	}
}

func TestEachWeakerPeerHasItsRow(t *testing.T) {
	sections, err := readSections("README.md")
	require.NoError(t, err)
	for _, w := range weakerPeers {
		require.NotEmpty(t, w.line(sections), w.label)
	}
}
