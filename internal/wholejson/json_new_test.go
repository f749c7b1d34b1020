//go:build goexperiment.jsonv2 && go1.27

package wholejson

// These tests need the encoding/json of Go 1.27, which also calls MarshalJSONTo, UnmarshalJSONFrom and AppendText.

import (
	"encoding/json/jsontext"
	"encoding/json/v2"
	"log/slog"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

type (
	// Price and money have both new methods for JSON.
	Price struct{ Cents int }
	money struct{ cents int }
	// item inherits them.
	item struct {
		Price
		Name string
	}
	// declaredItem follows the advice of the error for an item.
	declaredItem item
	// secret has a new encoder that its default decoder does not undo.
	secret string
	// endpoint declares the old methods for text, and inherits AppendText, which comes first.
	endpoint struct {
		netip.Addr
		Name string
	}
	// moment declares the old methods for JSON, which come before the AppendText that it inherits.
	moment struct {
		time.Time
		Zone string
	}
	// appended has AppendText instead of MarshalText.
	appended struct{ text string }
)

func (p Price) MarshalJSONTo(e *jsontext.Encoder) error { return json.MarshalEncode(e, p.Cents) }
func (p *Price) UnmarshalJSONFrom(d *jsontext.Decoder) error {
	return json.UnmarshalDecode(d, &p.Cents)
}
func (m money) MarshalJSONTo(e *jsontext.Encoder) error { return json.MarshalEncode(e, m.cents) }
func (m *money) UnmarshalJSONFrom(d *jsontext.Decoder) error {
	return json.UnmarshalDecode(d, &m.cents)
}
func (secret) MarshalJSONTo(e *jsontext.Encoder) error { return json.MarshalEncode(e, "***") }

func (i declaredItem) MarshalJSONTo(e *jsontext.Encoder) error {
	return json.MarshalEncode(e, []any{i.Cents, i.Name})
}

func (i *declaredItem) UnmarshalJSONFrom(d *jsontext.Decoder) error {
	var parts [2]jsontext.Value
	if err := json.UnmarshalDecode(d, &parts); err != nil {
		return err
	}
	if err := json.Unmarshal(parts[0], &i.Cents); err != nil {
		return err
	}
	return json.Unmarshal(parts[1], &i.Name)
}

func (e endpoint) MarshalText() ([]byte, error) { return []byte(e.Name + "@" + e.String()), nil }

func (e *endpoint) UnmarshalText(text []byte) error {
	name, address, _ := strings.Cut(string(text), "@")
	e.Name = name
	return e.Addr.UnmarshalText([]byte(address))
}

func (m moment) MarshalJSON() ([]byte, error) { return json.Marshal([]any{m.Time, m.Zone}) }

func (m *moment) UnmarshalJSON(data []byte) error {
	var parts [2]string
	if err := json.Unmarshal(data, &parts); err != nil {
		return err
	}
	m.Zone = parts[1]
	return m.UnmarshalText([]byte(parts[0]))
}

func (a appended) AppendText(b []byte) ([]byte, error) { return append(b, a.text...), nil }
func (a *appended) UnmarshalText(text []byte) error    { a.text = string(text); return nil }

func TestValueThatANewMethodWouldChangeIsRefused(t *testing.T) {
	for _, test := range []struct {
		name string
		err  error
		want string
	}{
		{"an inherited MarshalJSONTo", marshal(item{Price{5}, "pear"}), "without the field Name; declare MarshalJSONTo"},
		{"an inherited AppendText", marshal(endpoint{netip.IPv6Loopback(), "db"}), "inherits AppendText"},
		{"an encoder without a decoder", marshal(struct{ Token secret }{"token"}), "change it"},
		{"invalid UTF-8 from AppendText", marshal([]appended{{"a\xff"}}), "AppendText of wholejson.appended returns invalid UTF-8"},
		{"the same in a key", marshal(map[appended]int{{"a\xff"}: 1}), "AppendText of wholejson.appended"},
	} {
		t.Run(test.name, func(t *testing.T) { require.ErrorContains(t, test.err, test.want) })
	}
}

func TestValueThatComesBackWithTheNewMethodsIsAccepted(t *testing.T) {
	for name, err := range map[string]error{
		"both methods":                   marshal(struct{ Total Price }{Price{5}}),
		"both, with an unexported field": marshal(struct{ Total money }{money{5}}),
		"both, beside inherited ones":    marshal(declaredItem{Price{5}, "pear"}),
		"AppendText and UnmarshalText":   marshal([]appended{{"é"}}),
		"the standard library":           marshal([]any{noon, netip.IPv6Loopback(), slog.LevelWarn}),
		"an embedded time alone":         marshal(struct{ time.Time }{noon}),
		"an embedded address alone":      marshal(struct{ netip.Addr }{netip.IPv6Loopback()}),
		"MarshalJSON before AppendText":  marshal(moment{noon, "CET"}),
	} {
		t.Run(name, func(t *testing.T) { require.NoError(t, err) })
	}
}
