package main

import (
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestDemoLeavesTheDatabaseAsItWas(t *testing.T) {
	t.Parallel()
	neighbour := newFixture(t)
	conn, err := neighbour.db.Acquire(t.Context())
	require.NoError(t, err)
	defer conn.Release()

	var out strings.Builder
	require.NoError(t, playDemo(t.Context(), &out, 0), &out)
	schema := regexp.MustCompile(`shop_demo_\w+`).FindString(out.String())
	require.NotEmpty(t, schema)
	assert.Zero(t, neighbour.count("pg_namespace WHERE nspname = '"+schema+"'"))
	assert.Zero(t, neighbour.count("orders"))
	assert.NoError(t, conn.Ping(t.Context()), "the demo has cut another program's connection")
}

func TestDemoNoticesWrongBooks(t *testing.T) {
	for name, spoil := range map[string]func(*books){
		"second charge":        func(b *books) { b.charges = append(b.charges, b.charges[0]) },
		"charge without order": func(b *books) { b.charges = append(b.charges, payment{"other", demoPrice}) },
		"wrong card":           func(b *books) { b.charges[0].card = "bad" },
		"wrong answer":         func(b *books) { b.answers["bad"] = 201 },
		"lost order":           func(b *books) { b.orders = b.orders[:1] },
		"reordered events":     func(b *books) { b.orders[0].Events = "paid placed" },
		"lost item":            func(b *books) { b.itemsSold++ },
	} {
		t.Run(name, func(t *testing.T) {
			b := books{
				answers:   map[string]int{"good": 201, "bad": 402},
				charges:   []payment{{"good", demoPrice}},
				orders:    []bookedOrder{{"good", "paid", "placed paid"}, {"bad", "declined", "placed declined"}},
				itemsSold: 1,
			}
			require.NoError(t, b.check())
			spoil(&b)
			assert.Error(t, b.check())
		})
	}
}
