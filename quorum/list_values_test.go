package quorum_test

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/quorum"
)

// listWanted returns the keys of all pages whose values begin with "wanted".
func (c *world) listWanted(via string, limit int) (all []string) {
	c.T().Helper()
	for r := (quorum.Range{Limit: limit}); ; {
		keys, next, err := c.stores[via].ListFunc(c.T().Context(), r, func(_ string, value []byte) (bool, error) {
			return strings.HasPrefix(string(value), "wanted"), nil
		})
		require.NoError(c.T(), err)
		all = append(all, keys...)
		if r.After = next; next == "" {
			return all
		}
	}
}

// putEveryThirdWanted returns the keys that listWanted must find.
func (c *world) putEveryThirdWanted(n int) (wanted []string) {
	for i, key := range sortedKeys(n) {
		value := "other"
		if i%3 == 0 {
			value = "wanted"
			wanted = append(wanted, key)
		}
		c.put("a", key, value)
	}
	c.wait(time.Second)
	return wanted
}

func TestListFuncReadsTheKeysThatANodeDoesNotOwn(t *testing.T) {
	simulate(t, quorum.Config{}, func(t *testing.T, c *world) {
		c.join("d", "e", "client")
		c.reconfigure("a", 1, "a", "b", "c", "d", "e")
		wanted := c.putEveryThirdWanted(150)
		for _, via := range []string{"a", "client"} {
			require.Equal(t, wanted, c.listWanted(via, 0))
			require.Equal(t, wanted, c.listWanted(via, 7))
		}
	})
}

func TestListFuncIgnoresOwnRecordsThatAreStaleOrDamaged(t *testing.T) {
	for _, third := range []string{"up", "down"} {
		simulate(t, quorum.Config{RepairInterval: time.Hour}, func(t *testing.T, c *world) {
			c.put("a", "damaged", "wanted")
			c.put("a", "gained", "other")
			c.put("a", "lost", "wanted")
			c.wait(3 * time.Second)
			c.isolate("c")
			c.put("a", "gained", "wanted")
			c.put("a", "lost", "other")
			c.put("a", "new", "wanted")
			c.wait(10 * time.Second)
			c.Heal()
			if third == "down" {
				c.isolate("a")
			} else {
				c.damage("damaged", "c")
			}
			require.Equal(t, "wanted", c.stored("c", "lost"))
			require.Equal(t, []string{"damaged", "gained", "new"}, c.listWanted("c", 0))
		})
	}
}

func TestListFuncDoesNotWaitForItsOwnSlowDisk(t *testing.T) {
	simulate(t, quorum.Config{}, func(t *testing.T, c *world) {
		wanted := c.putEveryThirdWanted(9)
		c.faultsOf("b").readDelay.Store(int64(10 * time.Second))
		began := time.Now()
		require.Equal(t, wanted, c.listWanted("b", 0))
		require.Less(t, time.Since(began), time.Second)
		c.faultsOf("b").readDelay.Store(0)
		c.wait(10 * time.Second)
	})
}

func TestListFuncReturnsTheErrorOfKeep(t *testing.T) {
	simulate(t, quorum.Config{}, func(t *testing.T, c *world) {
		c.join("client")
		wanted, refusal := c.putEveryThirdWanted(9), errors.New("refused")
		for _, via := range []string{"a", "client"} {
			keys, _, err := c.stores[via].ListFunc(t.Context(), quorum.Range{}, func(key string, _ []byte) (bool, error) {
				if slices.Contains(wanted, key) {
					return false, refusal
				}
				return true, nil
			})
			require.ErrorIs(t, err, refusal)
			require.Empty(t, keys)
		}
	})
}

func TestListFuncRefusesANilFunction(t *testing.T) {
	simulate(t, quorum.Config{}, func(t *testing.T, c *world) {
		c.put("a", "key", "value")
		_, _, err := c.stores["a"].ListFunc(t.Context(), quorum.Range{}, nil)
		require.ErrorIs(t, err, quorum.ErrInvalid)
		require.ErrorContains(t, err, "keep is nil")
	})
}
