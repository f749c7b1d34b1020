package mixed

import (
	"encoding/binary"
	"fmt"
	"math"
	"math/rand/v2"
	"strings"
)

const (
	never    = math.MaxInt64 // the due of a row without a TTL
	keyCount = 1500
)

// A tableCommand is a transaction of raft/table, or a tick if now is not 0.
type tableCommand struct {
	index, id, seen uint64
	before, now     int64
	maxBytes        int64
	reads           []spanRead
	writes          []rowWrite
}

// A spanRead has seen count rows, from the key with one number to before that with another.
type spanRead struct{ from, to, count int }

type rowWrite struct {
	key     int // from keyCount on, it is ballast
	value   string
	due     int64 // never, or a negated TTL
	deleted bool
}

// treeKey spreads the numbers over two tables and the ballast, in their order.
func treeKey(n int) string {
	switch {
	case n < keyCount/3:
		return fmt.Sprintf("\x01a%04d", n)
	case n < keyCount:
		return fmt.Sprintf("\x01b%04d%s", n, strings.Repeat("k", n%7*n%150))
	}
	return fmt.Sprintf("\x01c%04d", n)
}

// encode writes format 1, which never changes. It shares no code with the releases that it tests.
func (c tableCommand) encode() []byte {
	data := binary.LittleEndian.AppendUint64([]byte("\x02\xf7T\x01"), c.id)
	number := func(n int64) { data = binary.AppendUvarint(data, uint64(n)) }
	text := func(s string) {
		number(int64(len(s)))
		data = append(data, s...)
	}
	number(int64(c.seen))
	number(c.now)
	if c.now != 0 {
		number(c.before)
		return data
	}
	number(c.maxBytes)
	number(0) // the rank
	number(int64(len(c.reads)))
	for _, r := range c.reads {
		text(treeKey(r.from))
		text(treeKey(r.to))
		number(int64(r.count))
	}
	number(int64(len(c.writes)))
	for _, w := range c.writes {
		if w.deleted {
			number(1)
		} else {
			number(0)
		}
		text(treeKey(w.key))
		text(w.value)
		number(never - w.due)
	}
	return data
}

// A commandSource draws commands. It follows which rows exist, so that most of its reads hold.
type commandSource struct {
	r         *rand.Rand
	index     uint64 // of the last command that it has drawn
	deletions int    // in percent of the writes
	ballast   int    // in MiB
	counts    map[string]int

	// The state after the last batch that it has learned of:
	seen  uint64
	now   int64
	bytes int64
	rows  [keyCount]knownRow
}

type knownRow struct {
	exists bool
	index  uint64
	due    int64
}

func newCommandSource(r *rand.Rand) *commandSource {
	return &commandSource{r: r, deletions: 5, counts: map[string]int{}}
}

func (s *commandSource) next() tableCommand {
	s.index += 1 + s.r.Uint64N(2)
	return tableCommand{index: s.index, id: s.r.Uint64(), seen: s.seen, maxBytes: math.MaxInt64}
}

// changeBallast adds or deletes large rows. The size of a DB decides how many rows a leaf of its tree takes: one
// below about 2 MiB, and the most from 32 MiB on. So leaves that are written afterwards grow or are split.
func (s *commandSource) changeBallast() (batch []tableCommand) {
	sizes := []int{4, 4, 8, 8, 16, 33}
	if s.ballast > 0 {
		sizes = append(sizes, 0, 0)
	}
	size := sizes[s.r.IntN(len(sizes))]
	value := strings.Repeat("b", 1<<20)
	for i := min(s.ballast, size); i < max(s.ballast, size); i++ {
		w := rowWrite{key: keyCount + i, due: never, deleted: true}
		if i < size {
			w = rowWrite{key: keyCount + i, due: never, value: value}
		}
		c := s.next()
		c.writes = []rowWrite{w}
		batch = append(batch, c)
	}
	s.ballast = size
	return batch
}

// drawDeletions decides whether the tables grow or shrink from now on.
func (s *commandSource) drawDeletions() { s.deletions = []int{5, 50, 90}[s.r.IntN(3)] }

// drawBatch returns commands for one call of Apply. They have all seen the same state, so some conflict.
func (s *commandSource) drawBatch() (batch []tableCommand) {
	for range 1 + s.r.IntN(8) {
		if s.r.IntN(10) == 0 {
			batch = append(batch, s.drawTick())
		} else {
			batch = append(batch, s.drawTransaction())
		}
	}
	return batch
}

func (s *commandSource) drawTick() tableCommand {
	c := s.next()
	c.before = s.now
	c.now = s.now + 1 + s.r.Int64N(100)
	return c
}

func (s *commandSource) drawTransaction() tableCommand {
	c := s.next()
	for range s.r.IntN(3) {
		c.reads = append(c.reads, s.drawRead())
	}
	if s.r.IntN(8) == 0 {
		c.seen -= s.r.Uint64N(min(c.seen, 100) + 1)
	}
	if s.r.IntN(8) == 0 {
		c.maxBytes = max(1, s.bytes+s.r.Int64N(2000)-1000)
	}
	// The keys are neighbours, or lie further apart.
	key, stride := s.r.IntN(keyCount), 1<<s.r.IntN(3)<<s.r.IntN(3)
	for range 1 + s.r.IntN(1<<s.r.IntN(8)) {
		c.writes = append(c.writes, s.drawWrite(key))
		key = (key + 1 + s.r.IntN(stride)) % keyCount
	}
	return c
}

func (s *commandSource) drawRead() spanRead {
	from := s.r.IntN(keyCount)
	r := spanRead{from: from, to: min(from+1+s.r.IntN(1<<s.r.IntN(10)), keyCount)}
	for _, row := range s.rows[r.from:r.to] {
		if row.exists {
			r.count++
		}
	}
	if s.r.IntN(20) == 0 {
		r.count++
	}
	return r
}

func (s *commandSource) drawWrite(key int) rowWrite {
	w := rowWrite{key: key, due: never, deleted: s.r.IntN(100) < s.deletions}
	if w.deleted {
		return w
	}
	length := s.r.IntN(1 << s.r.IntN(9))
	if s.r.IntN(30) == 0 {
		length = s.r.IntN(6000) // some are larger than a leaf
	}
	w.value = strings.Repeat(string(rune('a'+s.r.IntN(26))), length)
	if s.r.IntN(5) == 0 {
		w.due = -1 - s.r.Int64N(1000)
	}
	return w
}

// learn takes note of a batch that has been applied.
func (s *commandSource) learn(batch []tableCommand, a tableAnswer) {
	for i, c := range batch {
		if c.now != 0 {
			s.learnTick(c)
			continue
		}
		outcome := []string{"applied", "conflict", "full"}[a.Results[i][0]]
		s.counts[outcome]++
		if outcome == "applied" {
			s.learnWrites(c)
		}
	}
	s.seen = s.index
	s.bytes = a.Bytes
}

func (s *commandSource) learnWrites(c tableCommand) {
	if len(c.reads) > 0 {
		s.counts["applied after reads"]++
	}
	for _, w := range c.writes {
		if w.key < keyCount {
			s.rows[w.key] = knownRow{exists: !w.deleted, index: c.index, due: w.due}
		}
	}
}

func (s *commandSource) learnTick(c tableCommand) {
	if c.before != s.now { // another tick has come between
		return
	}
	s.now = c.now
	for i := range s.rows {
		switch row := &s.rows[i]; {
		case !row.exists:
		case row.due < 0 && row.index <= c.seen:
			row.due = s.now - row.due
		case row.due >= 0 && row.due <= s.now:
			row.exists = false
			s.counts["expired"]++
		}
	}
}
