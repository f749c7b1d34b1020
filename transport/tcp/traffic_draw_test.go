package tcp_test

import (
	"bytes"
	"encoding/binary"
	"math/rand/v2"
	"time"
)

const (
	largestBody = 300 << 10
	leastMemory = 12 * (largestBody + 64<<10) // the lowest valid MaxMemory
	numberSize  = 8
	noiseShifts = 1024
)

// thresholds are the sizes at which a body changes its stream, its buffer or how it is counted.
// The change of the stream is drawn twice as often.
var thresholds = []int{4 << 10, 8 << 10, 32 << 10, 32 << 10, 64 << 10, 65 << 10, 130 << 10, 260 << 10, largestBody}

var noise = func() []byte {
	b := make([]byte, largestBody+noiseShifts)
	_, _ = rand.NewChaCha8([32]byte{}).Read(b)
	return b
}()

// numberedBody returns a number, followed by bytes that depend on it.
func numberedBody(number, size int) []byte {
	return append(binary.LittleEndian.AppendUint64(nil, uint64(number)), noiseAfter(number, size)...)
}

func noiseAfter(number, size int) []byte { return noise[number%noiseShifts:][:size-numberSize] }

func numberOf(body []byte) int { return int(binary.LittleEndian.Uint64(body)) }

func isNumberedBody(body []byte, number, size int) bool {
	return len(body) == size && numberOf(body) == number && bytes.Equal(body[numberSize:], noiseAfter(number, size))
}

func pick[T any](r *rand.Rand, values ...T) T { return values[r.IntN(len(values))] }

// drawSize returns a size near a threshold with the probability largeShare, and else a small one.
func drawSize(r *rand.Rand, largeShare float64) int {
	if r.Float64() >= largeShare {
		return numberSize + r.IntN(200)
	}
	return min(pick(r, thresholds...)+pick(r, 0, 1, -r.IntN(40)), largestBody)
}

// drawDuration spreads its results over three orders of magnitude below limit.
func drawDuration(r *rand.Rand, limit time.Duration) time.Duration {
	return time.Duration(r.Int64N(int64(limit))) >> r.IntN(10)
}

func drawPace(r *rand.Rand) pace {
	usual, loss := perSecond(pick[int](r, 2e6, 10e6, 1e9)), pick(r, 0, 0.02)
	return func(n int) time.Duration {
		if r.Float64() < loss {
			return 200 * time.Millisecond // a retransmission
		}
		return usual(n)
	}
}
