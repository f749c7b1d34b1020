package table_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/raft/table"
)

const tableName = "t"

// A record is the value of a row. Each write has another ID.
type record struct {
	ID    int
	Group int
	Seat  int
	Score int
	Name  string `json:",omitzero"`
}

// An oldRecord is a record for the old program.
type oldRecord struct {
	ID    int
	Group int
}

// The fields have few values, so that writers compete for them.
const groups, seats, scores = 3, 4, 9

var someNames = []string{"", "\"<\\", "a", "a\x00", "a\x00b", "ab", "é"} // in order

func drawScore(r *rand.Rand) int { return r.IntN(scores) - scores/2 }

func drawRecord(r *rand.Rand, id int) record {
	return record{ID: id, Group: r.IntN(groups), Seat: r.IntN(seats), Score: drawScore(r), Name: someNames[r.IntN(len(someNames))]}
}

// An order is that of an index, or of the keys.
type order int

const (
	byName  order = iota // unique, except for ""
	bySeat               // unique within a group, also for 0
	byGroup              // and then by score
	byScore
	byKey
)

var uniqueOrders = []order{byName, bySeat}

// fields are what an order sorts by, before the key. A name counts as its place in someNames.
type fields [2]int

func (o order) fieldsOf(r record) fields {
	switch o {
	case byName:
		return fields{slices.Index(someNames, r.Name)}
	case bySeat:
		return fields{r.Group, r.Seat}
	case byGroup:
		return fields{r.Group, r.Score}
	case byScore:
		return fields{r.Score}
	}
	return fields{}
}

// A program says which indexes it declares. The old one declares none, and knows only oldRecord.
type program [byKey]bool

func drawProgram(r *rand.Rand) (p program) {
	if r.IntN(3) > 0 {
		for i := range p {
			p[i] = r.IntN(5) < 3
		}
	}
	return p
}

func (p program) isOld() bool { return p == program{} }

func (p program) has(o order) bool { return o == byKey || p[o] }

// indexes has those that a program declares.
type indexes struct {
	records table.Table[record]
	name    table.Index[record, string]
	seat    table.Index2[record, int, int]
	group   table.Index2[record, int, int]
	score   table.Index[record, int]
}

func (p program) declare(db *table.DB) indexes {
	x := indexes{records: table.Of[record](db, tableName)}
	if p[byName] {
		x.name = table.Unique(x.records, func(r *record) *string { return &r.Name })
	}
	if p[bySeat] {
		x.seat = table.Unique2(x.records, func(r *record) (*int, *int) { return &r.Group, &r.Seat })
	}
	if p[byGroup] {
		x.group = table.By2(x.records, func(r *record) (*int, *int) { return &r.Group, &r.Score })
	}
	if p[byScore] {
		x.score = table.By(x.records, func(r *record) *int { return &r.Score })
	}
	return x
}

// hotKeys are those that the index clients write most. They lie before, between and after the ballast.
var hotKeys = []string{"a0", "a1", "a2", "m0", "m1", "m2", "z0", "z1", "z2"}

// addBallast adds rows with long keys, so that a build or a drop takes two or three commands. They have a group
// and a score that most lookups leave out. It returns their keys.
func addBallast(t *testing.T, c *cluster, r *rand.Rand) (keys []string) {
	for i := range 115 + r.IntN(130) {
		keys = append(keys, fmt.Sprintf("%c%03d%s", "bn"[r.IntN(2)], i, strings.Repeat(".", 1000)))
	}
	n := c.any(r)
	add := func(tx *table.Tx) error {
		for i, key := range keys {
			if err := n.indexes.records.In(tx).Put(key, record{Group: groups, Seat: i, Score: scores}); err != nil {
				return err
			}
		}
		return nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	require.NoError(t, n.db.Atomically(ctx, add))
	return keys
}
