package main

import (
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

const restartTrade = `# A comment.
trade: Restarts
against: aaaaaaa bbbbbbb
family: lb
measures: failed wait_ms
situations: ^restart
gain: outages cost less
`

func TestEachTradeIsAgainstTheLastRelease(t *testing.T) {
	trades, err := readTrades("../trades")
	require.NoError(t, err)
	list, err := os.ReadFile("../../../.ci/releases")
	require.NoError(t, err)
	releases := strings.Fields(string(list))
	for _, trade := range trades {
		assert.Contains(t, trade.against, releases[len(releases)-1], trade.place)
		assert.Subset(t, releases, trade.against, trade.place)
	}
}

func TestTradeAppliesOnlyToItsReleasesAndItsFamily(t *testing.T) {
	savedOnWindows := "\ufeff" + strings.ReplaceAll(restartTrade, "\n", "\r\n")
	for _, text := range []string{restartTrade, savedOnWindows} {
		trades, err := parseTrades("lb.txt", text)
		require.NoError(t, err)
		assert.Len(t, trades.of("bbbbbbb", "lb"), 1)
		assert.Empty(t, trades.of("ccccccc", "lb"))
		assert.Empty(t, trades.of("bbbbbbb", "lb/http"))
	}
}

func TestInvalidTradeIsRefusedWithItsLine(t *testing.T) {
	for _, c := range []struct{ old, new, want string }{
		{"trade: Restarts\n", "", "lb.txt:2: an entry must begin"},
		{"gain: outages cost less\n", "", "lb.txt:2: a trade needs"},
		{"^restart", "", "lb.txt:6: a line must have"},
		{"^restart", "(", "lb.txt:6: error parsing regexp"},
		{"measures", "measure", `lb.txt:5: there is no field "measure"`},
	} {
		_, err := parseTrades("lb.txt", strings.Replace(restartTrade, c.old, c.new, 1))
		assert.ErrorContains(t, err, c.want)
	}
}

func FuzzParseTrades(f *testing.F) {
	f.Add(restartTrade)
	f.Fuzz(func(t *testing.T, text string) {
		trades, err := parseTrades("lb.txt", text)
		if err != nil {
			return
		}
		for _, trade := range trades {
			require.NotEmpty(t, trade.name)
			require.NotEmpty(t, trade.gain)
			require.NotEmpty(t, trade.situations.String())
		}
	})
}
