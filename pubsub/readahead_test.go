package pubsub

import (
	"bytes"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/transport/sim"
)

// withLargeTopic fills the topic with messages of these sizes.
func withLargeTopic(t *testing.T, config sim.Config, sizes []int, test func(*testing.T, *Client, []Record)) {
	sim.Run(t, config, func(w *sim.World) {
		c := &cluster{fixture: newFixture(w.T(), config.Seed, LogConfig{SegmentSize: 1 << 20}), world: w}
		defer func() { _ = c.Close() }()
		c.serve(w.Join("broker"))
		var records []Record
		for i, size := range sizes {
			records = append(records, Record{Value: bytes.Repeat([]byte{byte(i)}, size)})
		}
		_, err := c.AppendBatch(w.T().Context(), "t", records)
		require.NoError(w.T(), err)
		test(w.T(), c.connect("reader"), records)
	})
}

func TestRemoteReaderGetsEveryMessageOnceWhateverTheirSizes(t *testing.T) {
	faults := sim.Faults{Drop: 0.1, Duplicate: 0.05, Reorder: 0.3, Delay: sim.Uniform(time.Millisecond, 50*time.Millisecond)}
	for _, seed := range seedRange(t, (*seeds+1)/2) {
		random := rand.New(rand.NewPCG(seed, 0))
		var sizes []int
		for range 12 { // runs of about 250 KiB
			typical := 64 << random.IntN(13)
			for range 256 << 10 / typical {
				sizes = append(sizes, 1+random.IntN(2*typical))
			}
		}
		withLargeTopic(t, sim.Config{Seed: seed + 1, Faults: faults}, sizes, func(t *testing.T, client *Client, records []Record) {
			messages, err := collect(client.Read(t.Context(), "t", Oldest))
			require.NoError(t, err)
			require.Len(t, messages, len(records))
			for i, m := range messages {
				require.True(t, m.Offset == Offset(i+1) && bytes.Equal(m.Value, records[i].Value), "message %d has offset %d", i+1, m.Offset)
			}
		})
	}
}

func TestRemoteReaderNeedsNoRoundTripForEachPage(t *testing.T) {
	const delay, pages = 50 * time.Millisecond, 20
	sizes := make([]int, pages*50)
	for i := range sizes {
		sizes[i] = 4 << 10
	}
	withLargeTopic(t, sim.Config{Seed: 1, Faults: sim.Faults{Delay: sim.Uniform(delay, delay)}}, sizes, func(t *testing.T, client *Client, _ []Record) {
		start := time.Now()
		_, err := collect(client.Read(t.Context(), "t", Oldest))
		require.NoError(t, err)
		require.Less(t, time.Since(start), pages*2*delay*4/5, "in virtual time")
		for m := range client.Read(t.Context(), "t", Oldest) {
			if m.Offset == 200 {
				break // with requests under way
			}
		}
	})
}

// On this link, a comparison waits behind all pages that were requested before it.
func TestSlowLoopAndSlowLinkWorkAtTheSameTime(t *testing.T) {
	const pages, each = 30, 2 * time.Second // for the link, and for the loop
	config := sim.Config{Seed: 1, Faults: sim.Faults{Bandwidth: 150_000}}
	withLargeTopic(t, config, times(pages, 300_000), func(t *testing.T, client *Client, _ []Record) {
		start := time.Now()
		for _, err := range client.Read(t.Context(), "t", Oldest) {
			require.NoError(t, err)
			time.Sleep(each)
		}
		require.Less(t, time.Since(start), pages*each*5/4, "in virtual time")
	})
}
