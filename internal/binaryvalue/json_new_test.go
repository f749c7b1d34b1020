//go:build goexperiment.jsonv2 && go1.27

package binaryvalue

import (
	"encoding/json"
	"encoding/json/jsontext"
	"reflect"
	"testing"

	"github.com/stretchr/testify/require"
)

// Each of these types has one encoder, which writes its own name.
type (
	WithMarshalJSONTo struct{ A int }
	WithMarshalJSON   struct{ B int }
	WithAppendText    struct{ C int }
	WithMarshalText   struct{ D int }
	WithPointerTo     struct{ E int }
)

func (WithMarshalJSONTo) MarshalJSONTo(e *jsontext.Encoder) error {
	return e.WriteToken(jsontext.String("MarshalJSONTo"))
}

func (*WithPointerTo) MarshalJSONTo(e *jsontext.Encoder) error {
	return e.WriteToken(jsontext.String("MarshalJSONTo"))
}
func (WithMarshalJSON) MarshalJSON() ([]byte, error)       { return []byte(`"MarshalJSON"`), nil }
func (WithAppendText) AppendText(b []byte) ([]byte, error) { return append(b, "AppendText"...), nil }
func (WithMarshalText) MarshalText() ([]byte, error)       { return []byte("MarshalText"), nil }

func TestEncoderIsTheOneThatJSONCalls(t *testing.T) {
	type twoForJSON struct {
		WithMarshalJSON
		WithMarshalJSONTo
	}
	type jsonAndText struct {
		WithAppendText
		WithMarshalJSON
	}
	type twoForText struct {
		WithMarshalText
		WithAppendText
	}
	type byAddress struct {
		WithMarshalText
		WithPointerTo
	}
	for _, value := range []any{twoForJSON{}, jsonAndText{}, twoForText{}, byAddress{}} {
		valueType := reflect.TypeOf(value)
		t.Run(valueType.Name(), func(t *testing.T) {
			for addressable, argument := range map[bool]any{false: value, true: reflect.New(valueType).Interface()} {
				data, err := json.Marshal(argument)
				require.NoError(t, err)
				require.Equal(t, string(data), `"`+encoderOf(valueType, addressable).name()+`"`)
			}
		})
	}
}

// A lookalike has methods with the right names, which encoding/json does not call.
type lookalike struct{}

func (lookalike) MarshalJSONTo(string)      {}
func (lookalike) AppendText(string)         {}
func (*lookalike) UnmarshalJSONFrom(string) {}

func TestMethodWithAnotherSignatureDoesNotCount(t *testing.T) {
	require.False(t, HasJSONEncoder(reflect.TypeFor[lookalike]()))
	require.False(t, HasJSONDecoder(reflect.TypeFor[lookalike]()))
}

// An outranked declares MarshalJSON, but encoding/json prefers the method that it inherits.
type outranked struct {
	WithPointerTo
	Name string
}

func (o outranked) MarshalJSON() ([]byte, error) { return json.Marshal(o.Name) }

func TestFieldBesideAnInheritedNewEncoderIsRefused(t *testing.T) {
	type twoEncoders struct {
		WithMarshalJSONTo
		WithMarshalJSON
	}
	type text struct {
		WithAppendText
		Name string
	}
	require.ErrorContains(t, CheckJSON(&outranked{Name: "a"}), "without the field Name; declare MarshalJSONTo")
	require.ErrorContains(t, CheckJSON(&twoEncoders{WithMarshalJSON: WithMarshalJSON{1}}), "without the field WithMarshalJSON")
	require.ErrorContains(t, CheckJSON(&text{Name: "a"}), "inherits AppendText, which would save it without the field Name")
	require.NoError(t, CheckJSON(&twoEncoders{WithMarshalJSONTo: WithMarshalJSONTo{1}}))
}
