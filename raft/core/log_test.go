package core

import (
	"fmt"
	"math/rand/v2"
	"runtime"
	"slices"
	"testing"
	"time"
	"weak"

	"github.com/stretchr/testify/require"
)

// A modelLog is a simple implementation of memoryLog.
type modelLog struct {
	base, baseTerm uint64
	entries        []Entry
}

func (p *modelLog) last() uint64 { return p.base + uint64(len(p.entries)) }

func (p *modelLog) term(i uint64) (uint64, bool) {
	switch {
	case i == p.base:
		return p.baseTerm, true
	case i < p.base || i > p.last():
		return 0, false
	}
	return p.entries[i-p.base-1].Term, true
}

// A memoryLog behaves like a slice in thousands of random operations. Slices of it never
// change, whatever happens to the log.
func TestMemoryLogBehavesLikeASlice(t *testing.T) {
	for seed := range uint64(15) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			rnd := rand.New(rand.NewPCG(seed, 1))
			var log memoryLog
			var model modelLog
			type cut struct{ got, want []Entry }
			var cuts []cut
			term := uint64(1)
			for step := range 400 {
				switch op := rnd.IntN(20); {
				case op < 11:
					n := 1 + rnd.IntN(3)
					if op == 0 {
						n = rnd.IntN(3000) // several chunks
					}
					var entries []Entry
					for range n {
						term += uint64(rnd.IntN(20) / 19)
						entries = append(entries, Entry{Index: model.last() + uint64(len(entries)) + 1, Term: term, Data: fmt.Append(nil, step)})
					}
					log.append(entries)
					model.entries = append(model.entries, entries...)
					clear(entries) // append has copied them
				case op < 14 && len(model.entries) > 0:
					i := model.base + 1 + rnd.Uint64N(uint64(len(model.entries)))
					log.truncate(i)
					model.entries = model.entries[: i-model.base-1 : i-model.base-1]
					term++ // of a later leader
				case op < 16:
					i := model.base + rnd.Uint64N(uint64(len(model.entries))+1)
					log.compact(i)
					t, _ := model.term(i)
					model = modelLog{i, t, model.entries[i-model.base:]}
				case op == 16 && rnd.IntN(10) == 0:
					term++
					model = modelLog{model.last() + rnd.Uint64N(50), term, nil}
					log.reset(model.base, model.baseTerm)
				case model.last() > model.base:
					from := model.base + 1 + rnd.Uint64N(uint64(len(model.entries)))
					to := from + rnd.Uint64N(model.last()-from+1)
					most := rnd.IntN(4000)
					got := log.slice(from, to, most)
					require.NotEmpty(t, got)
					require.LessOrEqual(t, uint64(len(got)), to-from+1)
					require.True(t, len(got) == 1 || SizeOf(got) <= most)
					want := slices.Clone(model.entries[from-model.base-1:][:len(got)])
					require.True(t, equalEntries(want, got))
					require.Equal(t, len(got), cap(got), "an append to the slice would change the log")
					cuts = append(cuts, cut{got, want})
				}
				compareLogs(t, rnd, &log, &model)
			}
			for _, c := range cuts {
				require.True(t, equalEntries(c.want, c.got), "a slice that was read changed later")
			}
		})
	}
}

func compareLogs(t *testing.T, rnd *rand.Rand, log *memoryLog, model *modelLog) {
	t.Helper()
	require.Equal(t, model.base+1, log.first())
	require.Equal(t, model.last(), log.last())
	lastTerm, _ := model.term(model.last())
	require.Equal(t, lastTerm, log.lastTerm())
	for range 5 {
		i := max(model.base, 3) - 3 + rnd.Uint64N(uint64(len(model.entries))+6)
		want, ok := model.term(i)
		got, held := log.term(i)
		require.Equal(t, ok, held, "index %d", i)
		require.Equal(t, want, got, "index %d", i)
		if held && i > model.base {
			require.Equal(t, model.entries[i-model.base-1], *log.entry(i))
		}
		if i < model.base {
			continue
		}
		// The expected result is the highest index up to i with a term of at most bound.
		bound := rnd.Uint64N(lastTerm + 2)
		agree := min(i, model.last())
		for t, _ := model.term(agree); agree > model.base && t > bound; t, _ = model.term(agree) {
			agree--
		}
		require.Equal(t, agree, log.findConflictByTerm(i, bound), "agree(%d, %d)", i, bound)
	}
	require.Empty(t, log.slice(model.base, model.last(), 100), "compacted entries")
	require.Empty(t, log.slice(model.last()+1, model.last()+9, 100), "entries after the end")
}

// The memory of a chunk is freed when its last entry is compacted.
func TestMemoryLogFreesChunks(t *testing.T) {
	var log memoryLog
	for i := range uint64(100_000) {
		log.append([]Entry{{Index: i + 1, Term: 1}})
	}
	require.Less(t, len(log.chunks), 200)
	log.compact(99_000)
	require.Less(t, len(log.chunks), 4)
	log.compact(100_000)
	require.Empty(t, log.chunks)
	require.Equal(t, uint64(1), log.lastTerm())
	log.append([]Entry{{Index: 100_001, Term: 2}})
	require.Equal(t, uint64(2), log.entry(100_001).Term)
}

func TestMemoryLogAppendDoesNotAllocateWithinAChunk(t *testing.T) {
	var log memoryLog
	entry := make([]Entry, 1)
	add := func() {
		entry[0] = Entry{Index: log.last() + 1, Term: 1}
		log.append(entry)
	}
	for range 5 * maxChunk {
		add()
	}
	require.Less(t, testing.AllocsPerRun(10*maxChunk, add), 0.01)
}

// An inflightWindow is a queue, and knows the size of its messages.
func TestInflightWindow(t *testing.T) {
	rnd := rand.New(rand.NewPCG(1, 1))
	var w inflightWindow
	var queue []inflightMessage
	index := uint64(0)
	for range 20_000 {
		switch op := rnd.IntN(100); {
		case op < 55 && len(queue) < 100:
			index += 1 + rnd.Uint64N(5)
			p := inflightMessage{index, rnd.IntN(1000)}
			queue = append(queue, p)
			w.add(p.last, p.bytes)
		case op < 99:
			match := uint64(0)
			if len(queue) > 0 {
				match = queue[rnd.IntN(len(queue))].last - rnd.Uint64N(2)
			}
			w.acknowledge(match)
			for len(queue) > 0 && queue[0].last <= match {
				queue = queue[1:]
			}
		default:
			w.clear()
			queue = nil
		}
		bytes := 0
		for _, p := range queue {
			bytes += p.bytes
		}
		require.Equal(t, len(queue), w.n)
		require.Equal(t, bytes, w.bytes)
	}
	require.LessOrEqual(t, len(w.messages), 128, "the window does not grow without need")
}

// The timeouts of a node depend only on the seed and its ID.
func TestRandomTimeoutsDependOnSeedAndID(t *testing.T) {
	first := func(id string, seed uint64) time.Duration {
		config := testConfig
		config.ID, config.Seed = id, seed
		c, err := New(config, State{Hard: HardState{Term: 1}, Entries: logOf(abc, 1)}, 0)
		require.NoError(t, err)
		return c.electionDeadline
	}
	require.Equal(t, first("a", 1), first("a", 1))
	require.NotEqual(t, first("a", 1), first("b", 1))
	require.NotEqual(t, first("a", 1), first("a", 2))
}

func TestCompactFreesDataWithinAChunk(t *testing.T) {
	var l memoryLog
	l.append([]Entry{{Index: 1, Data: make([]byte, 1024)}, {Index: 2}})
	data := weak.Make(&l.entry(1).Data[0])
	l.compact(1)
	runtime.GC()
	require.Nil(t, data.Value())
	require.EqualValues(t, 2, l.entry(2).Index)
}
