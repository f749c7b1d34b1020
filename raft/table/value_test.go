package table_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"math/big"
	"net/netip"
	"sync"
	"testing"
	"time"

	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/raft/table"
)

func get[V any](g *group) V {
	row, err := table.Of[V](g.dbs[1], "t").Get(g.ctx, "k")
	g.must(err)
	return row.Value
}

func TestNameOfATypeMakesNoDifference(t *testing.T) {
	type email string
	type blob []byte
	withGroup(t, table.Config{}, func(g *group) {
		g.must(put(g, email("a")))
		g.want(get[string](g), "a")
		g.must(put(g, "b"))
		g.want(get[email](g), "b")
		g.want(string(get[[]byte](g)), `"b"`)
		g.must(put(g, blob{0xff}))
		g.want(get[[]byte](g), "[255]")
		g.must(put(g, []byte{0xfe}))
		g.want(get[blob](g), "[254]")
	})
}

func put[V any](g *group, value V) error { return table.Of[V](g.dbs[0], "t").Put(g.ctx, "k", value) }

func TestValueThatWouldNotComeBackIsRefused(t *testing.T) {
	type money struct{ cents int }
	type account struct {
		Name    string
		balance int
	}
	withGroup(t, table.Config{}, func(g *group) {
		for name, err := range map[string]error{
			"an unexported field": put(g, account{"a", 5}),
			"a field beside an embedded time": put(g, struct {
				time.Time
				Note string
			}{time.Now(), "a"}),
			"an offset with seconds":     put(g, time.Time{}.In(time.FixedZone("LMT", 3208))),
			"a nested one":               put(g, struct{ Price money }{money{5}}),
			"one in a list":              put(g, []*money{{5}}),
			"a string of invalid UTF-8":  put(g, "\xff"),
			"invalid UTF-8":              put(g, oldItem{"\xff\x01"}),
			"the same in keys":           put(g, map[string]int{"\xfe": 1, "\xff": 2}),
			"a large number in any":      put(g, map[string]any{"id": int64(1<<53 + 1)}),
			"a field of the type error":  put(g, struct{ Err error }{errors.New("failed")}),
			"one that cannot be decoded": put(g, struct{ Wait fmt.Stringer }{time.Second}),
		} {
			if !errors.Is(err, raft.ErrDropped) {
				g.T().Errorf("%s: got %v, want a refusal", name, err)
			}
		}
	})
}

func TestRawMessageLosesOnlyWhiteSpace(t *testing.T) {
	withGroup(t, table.Config{}, func(g *group) {
		g.must(put(g, hook{Payload: []byte(`{"url": "/?a=1&b=<2>", "id": 1.0}`)}))
		g.want(string(get[hook](g).Payload), `{"url":"/?a=1&b=<2>","id":1.0}`)
	})
}

func TestOrdinaryValuesAreAccepted(t *testing.T) {
	type base struct{ ID int64 }
	type value struct {
		base
		mu     sync.Mutex
		cache  []int `json:"-"`
		At     time.Time
		Amount big.Int
		Peer   *netip.Addr
		Raw    []byte
		JSON   json.RawMessage
		Extra  map[string]any
		Err    error
	}
	withGroup(t, table.Config{}, func(g *group) {
		peer := netip.IPv6Loopback()
		v := &value{
			base: base{1 << 60}, cache: []int{1}, At: time.Now(), Amount: *big.NewInt(5), Peer: &peer, Raw: []byte{0xff},
			JSON: []byte(`{"a": 1}`), Extra: map[string]any{"n": 1, "list": []string{"é"}, "at": time.Now(), "none": nil},
		}
		v.mu.Lock()
		defer v.mu.Unlock()
		g.must(errors.Join(put(g, v), put(g, v), put(g, "é\x00"), put(g, []byte("\xff")), put(g, struct{}{}), put[*value](g, nil), put[any](g, nil)))
	})
}
