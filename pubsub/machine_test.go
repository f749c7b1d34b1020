package pubsub_test

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/pubsub"
	"github.com/parley-go/parley/transport/sim"
)

// Producers, consumers and retention wait for each other while a sync takes virtual time.
func TestLogOnASimulatedMachine(t *testing.T) {
	sim.Seeds(t, 3, func(t *testing.T, seed uint64) {
		sim.Run(t, sim.Config{Seed: seed}, func(w *sim.World) {
			t, node := w.T(), w.Join("a")
			w.SetClock("a", time.Hour)
			config := pubsub.LogConfig{Machine: node, SegmentSize: 4 << 10, MaxBytes: 1 << 20, MaxAge: time.Minute}
			log, err := pubsub.OpenLog("/queue", config)
			require.NoError(t, err)

			var mu sync.Mutex
			appended := map[string]bool{}
			var clients sync.WaitGroup
			for client := range 4 {
				clients.Go(func() {
					_ = log.Consume(node.Context(), "orders", pubsub.Group{Name: fmt.Sprint("group", client%2)},
						func(context.Context, pubsub.Message) error { return nil })
				})
				clients.Go(func() {
					for i := 0; ; i++ {
						key := fmt.Sprint(client, "-", i)
						if _, err := log.Append(node.Context(), "orders", key, make([]byte, 100)); err != nil {
							return
						}
						mu.Lock()
						appended[key] = true
						mu.Unlock()
					}
				})
			}
			time.Sleep(100 * time.Millisecond)
			w.SetDisk("a", sim.DiskFaults{Stalled: true})
			time.Sleep(10 * time.Second)
			w.Crash("a")
			clients.Go(func() { _ = log.Close() }) // the disk has failed
			_ = log.Close()
			clients.Wait()
			require.Greater(t, len(appended), 50)

			w.SetDisk("a", sim.DiskFaults{})
			config.Machine = w.Join("a")
			log, err = pubsub.OpenLog("/queue", config)
			require.NoError(t, err)
			defer log.Close()
			for m, err := range log.Read(context.Background(), "orders", pubsub.Oldest) {
				require.NoError(t, err)
				require.True(t, m.Time.After(time.Now()), "the message has the time of the node's clock")
				delete(appended, m.Key)
			}
			require.Empty(t, appended)
		})
	})
}
