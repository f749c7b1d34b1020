package gossip_test

import (
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/gossip"
	"github.com/parley-go/parley/transport/sim"
)

// A viewReader keeps the names in the last list of Views.
type viewReader struct {
	mu    sync.Mutex
	names []string
}

func readViews(t *testing.T, cluster *gossip.Cluster, key string) *viewReader {
	r := new(viewReader)
	go func() {
		for view := range cluster.Views(t.Context(), key) {
			r.set(view)
		}
	}()
	return r
}

func (r *viewReader) set(view []gossip.Member) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.names = nil
	for _, m := range view {
		r.names = append(r.names, m.Name)
	}
}

func (r *viewReader) last() []string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.names
}

func TestNodeThatIsCutOffTakesOverWithoutAQuorum(t *testing.T) {
	const forgetAfter = 100 * time.Second
	for _, test := range []struct {
		members []string
		after   time.Duration
	}{
		{[]string{"a", "b"}, 8 * time.Second},
		{[]string{"a", "b", "c"}, time.Minute},
		{[]string{"a", "b", "c", "d"}, forgetAfter},
	} {
		t.Run(fmt.Sprint(len(test.members), " members"), func(t *testing.T) {
			deploy(t, sim.Config{}, func(t *testing.T, d *deployment) {
				d.config.SurviveAlone = true
				d.config.ForgetAfter = forgetAfter
				d.start(test.members...)
				view := readViews(t, d.pods["a"], "")
				time.Sleep(5 * time.Second)

				d.Partition([]string{"a"}, d.running("a"))
				time.Sleep(test.after - 2*time.Second)
				require.Equal(t, test.members, view.last())
				time.Sleep(4 * time.Second)
				require.Equal(t, []string{"a"}, view.last())
				require.False(t, d.pods["a"].HasQuorum())

				d.Heal()
				time.Sleep(20 * time.Second)
				require.Equal(t, test.members, view.last())
			})
		})
	}
}

func TestSurvivorTakesOverOnlyWhileItHasTheValue(t *testing.T) {
	deploy(t, sim.Config{}, func(t *testing.T, d *deployment) {
		d.config.SurviveAlone = true
		d.start("a", "b")
		require.NoError(t, d.pods["b"].Set("http", "b:80"))
		view := readViews(t, d.pods["a"], "http")
		time.Sleep(5 * time.Second)
		d.kill("b")
		time.Sleep(15 * time.Second)
		require.Equal(t, []string{"b"}, view.last(), "a front end keeps its backends")

		require.NoError(t, d.pods["a"].Set("http", "a:80"))
		time.Sleep(time.Second)
		require.Equal(t, []string{"a"}, view.last())

		require.NoError(t, d.pods["a"].Set("http", ""))
		time.Sleep(time.Second)
		require.Empty(t, view.last())
	})
}

// The package comment tells a single replica to list only itself, and two replicas to list both.
func TestOnlyASingleSeedStartsAlone(t *testing.T) {
	withSeeds := func(seeds ...string) func(*gossip.Config) {
		return func(c *gossip.Config) { c.Seeds, c.SurviveAlone = seeds, true }
	}
	for name, test := range map[string]struct{ seeds, alone []string }{
		"one seed":  {[]string{"a"}, []string{"a"}},
		"two seeds": {[]string{"a", "b"}, nil},
	} {
		t.Run(name, func(t *testing.T) {
			sim.Run(t, sim.Config{}, func(w *sim.World) {
				t := w.T()
				a := join(t, w.Join("a"), withSeeds(test.seeds...))
				ofA := readViews(t, a, "")
				time.Sleep(2 * time.Minute) // longer than any takeover
				require.Equal(t, test.alone, ofA.last())
				require.Equal(t, test.alone != nil, a.HasQuorum())

				ofB := readViews(t, join(t, w.Join("b"), withSeeds("a", "b")), "")
				time.Sleep(2 * time.Second)
				require.Equal(t, []string{"a", "b"}, ofA.last())
				require.Equal(t, []string{"a", "b"}, ofB.last())
			})
		})
	}
}
