package metrics_test

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/admin"
	"github.com/parley-go/parley/internal/ops/diagnose"
	metrics "github.com/parley-go/parley/metrics/prometheus"
	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/raft/lease"
	"github.com/parley-go/parley/transport"
	"github.com/parley-go/parley/transport/sim"
)

func TestScrapeTellsInTimeWhetherANodeIsReady(t *testing.T) {
	sim.Run(t, sim.Config{}, func(w *sim.World) {
		t := w.T()
		inService(func(s *service) (string, func()) {
			collector := metrics.New()
			require.NoError(t, collector.Add("stock", s.servers["b"].Node))
			requireScrape := func(value string, limit time.Duration) {
				began := time.Now()
				scrape := text(t, collector) // scrapes twice
				require.LessOrEqual(t, time.Since(began), 2*limit)
				require.Contains(t, scrape, `parley_raft_ready{group="state",name="stock"} `+value)
			}
			time.Sleep(time.Second)
			began := time.Now()
			must(s.servers["b"].Node.Health(t.Context()))
			requireScrape("1", 2*time.Since(began)) // the delays of the network vary
			s.crash("a")
			s.crash("c")
			requireScrape("0", 3*time.Second)
			return "b", nil
		})(w)
	})
}

// A slowReader is a healthy Raft node whose probe fails.
type slowReader struct{ *raft.Node }

func (slowReader) CheckAvailable(ctx context.Context) error {
	<-ctx.Done()
	return ctx.Err()
}

func TestProbeThatRunsOutOfTimeIsAProblemInAScrape(t *testing.T) {
	sim.Run(t, sim.Config{}, func(w *sim.World) {
		t := w.T()
		config := raft.Config{Transport: w.Join("a"), Storage: raft.NewMemoryStorage(), StateMachine: &stateMachine{}, Voters: []string{"a"}}
		node := closed(w, must(raft.Start(config)))
		require.NoError(t, node.Ready(t.Context()))
		require.Equal(t, map[diagnose.Kind]bool{diagnose.NotReady: true}, observe(t, nil, slowReader{node}).scrapedKinds())
	})
}

func TestDeniedWorkerHasTheSameProblemInTheStatusAndInAScrape(t *testing.T) {
	sim.Run(t, sim.Config{}, func(w *sim.World) {
		t, a := w.T(), w.Join("a")
		for _, service := range []string{"raft", "raft/lease"} {
			t.Cleanup(a.Serve(service, func(context.Context, string, []byte) ([]byte, error) { return nil, transport.ErrDenied }))
		}
		leases := closed(w, must(lease.Connect(w.Join("worker"), "a")))
		go func() { _ = leases.Lead(t.Context(), "compactor", nil) }()
		time.Sleep(time.Minute)
		o := observe(t, []admin.Part{admin.Leases("leases", leases)}, leases)
		require.Contains(t, o.scrapedKinds(), diagnose.StatusUnknown)
		o.await(diagnose.StatusUnknown)
	})
}
