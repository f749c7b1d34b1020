//go:build goexperiment.jsonv2 && go1.27

package vclock_test

// These tests need the encoding/json of Go 1.27, which also calls MarshalJSONTo, UnmarshalJSONFrom and AppendText.

import (
	"encoding/json"
	"encoding/json/jsontext"
	jsonv2 "encoding/json/v2"
	"net/netip"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/vclock"
)

type price struct{ cents int }

func (p price) MarshalJSONTo(e *jsontext.Encoder) error { return jsonv2.MarshalEncode(e, p.cents) }

func (p *price) UnmarshalJSONFrom(d *jsontext.Decoder) error {
	return jsonv2.UnmarshalDecode(d, &p.cents)
}

// An endpoint declares MarshalText, but encoding/json prefers the AppendText that it inherits.
type endpoint struct {
	netip.Addr
	Name string
}

func (e endpoint) MarshalText() ([]byte, error) { return []byte(e.Name + "@" + e.String()), nil }

func TestValueWithTheNewMethodsComesBackFromJSON(t *testing.T) {
	var saved, loaded vclock.Siblings[price]
	saved.Put("a", vclock.Clock{}, price{5})
	data, err := json.Marshal(saved)
	require.NoError(t, err)
	require.NoError(t, json.Unmarshal(data, &loaded))
	require.Equal(t, "[a=1:{5}]", loaded.String())
}

func TestJSONRefusesAFieldThatANewMethodHides(t *testing.T) {
	type item struct {
		price
		Name string
	}
	for name, value := range map[string]any{
		"MarshalJSONTo": item{price{5}, "pear"},
		"AppendText":    endpoint{netip.IPv6Loopback(), "db"},
	} {
		t.Run(name, func(t *testing.T) {
			var s vclock.Siblings[any]
			s.Put("a", vclock.Clock{}, value)
			data, err := json.Marshal(s)
			require.ErrorContains(t, err, "inherits "+name+", which would save it without the field Name", "%s", data)
		})
	}
}
