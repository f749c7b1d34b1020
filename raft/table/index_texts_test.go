package table_test

import (
	"net/netip"
	"strings"
	"testing"

	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/raft/table"
)

// A lowerText is read in lower case, but written as it is.
type lowerText string

func (l lowerText) MarshalText() ([]byte, error) { return []byte(l), nil }

func (l *lowerText) UnmarshalText(text []byte) error {
	*l = lowerText(strings.ToLower(string(text)))
	return nil
}

func TestTextThatWouldBeReadAsAnotherIsRefused(t *testing.T) {
	type host struct {
		Address *netip.Addr
		Owner   lowerText `json:",omitzero"`
	}
	withVersions(t, 1, 1, 1, func(f *fleet) {
		var hosts table.Table[host]
		var byOwner table.Index[host, lowerText]
		db := f.deployWith("a", func(db *table.DB) {
			hosts = table.Of[host](db, "hosts")
			byOwner = table.Unique(hosts, func(h *host) *lowerText { return &h.Owner })
			table.By(hosts, func(h *host) **netip.Addr { return &h.Address })
		})
		f.must(hosts.Put(f.ctx, "empty", host{}))
		f.must(hosts.Put(f.ctx, "1", host{Owner: "ann"}))
		f.fails(hosts.Put(f.ctx, "2", host{Owner: "Ann"}), raft.ErrDropped, `the field "Owner" would be read with another text`)
		_, err := hosts.Update(f.ctx, "1", func(h *host, _ bool) error {
			h.Owner = "Bob"
			return nil
		})
		f.fails(err, raft.ErrDropped, `the field "Owner"`)
		row, err := byOwner.Is("ann").Get(f.ctx)
		f.must(err)
		f.equal(row.Key, "1")

		imported := table.Of[[]byte](db, "hosts")
		f.must(imported.Put(f.ctx, "3", []byte(`{"Address":"2001:db8::1"}`)))
		f.fails(imported.Put(f.ctx, "3", []byte(`{"Address":"2001:DB8::1"}`)), raft.ErrDropped, `the field "Address"`)
		f.must(table.Of[host](db, "without an index").Put(f.ctx, "1", host{Owner: "Ann"}))
	})
}
