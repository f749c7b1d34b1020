package binaryvalue_test

// A declared decoder can need a lock that the saver holds, or a table that the program fills later. These
// tests say for which structs a save calls it, and what follows if it fails.

import (
	"crypto/rand"
	"errors"
	"net/url"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/internal/binaryvalue"
)

// A registry is what the decoders of this file depend on.
type registry struct {
	lookups int
	failure func() error // nil once the registry is ready
}

var theRegistry registry

func (r *registry) lookUp() error {
	r.lookups++
	if r.failure != nil {
		return r.failure()
	}
	return nil
}

type registeredTime struct{ time.Time }

func (r *registeredTime) UnmarshalBinary(data []byte) error {
	return errors.Join(theRegistry.lookUp(), r.Time.UnmarshalBinary(data))
}

type registeredDay struct{ wholeDay }

func (registeredDay) AppendBinary(b []byte) ([]byte, error) { return append(b, "today"...), nil }

func (*registeredDay) UnmarshalBinary([]byte) error { return theRegistry.lookUp() }

type registeredLink struct{ *url.URL }

func (r *registeredLink) UnmarshalBinary(data []byte) error {
	r.URL = new(url.URL)
	return errors.Join(theRegistry.lookUp(), r.URL.UnmarshalBinary(data))
}

type registeredCodec struct{ codec }

func (r *registeredCodec) UnmarshalBinary(data []byte) error {
	r.codec = new(url.URL)
	return errors.Join(theRegistry.lookUp(), r.codec.UnmarshalBinary(data))
}

// A registeredPage declares both methods, as a struct with further fields must.
type registeredPage struct {
	*url.URL
	Title string
}

func (r registeredPage) AppendBinary(b []byte) ([]byte, error) { return append(b, r.Title...), nil }

func (r *registeredPage) UnmarshalBinary(data []byte) error {
	r.Title = string(data)
	r.URL = &url.URL{Path: "/" + r.Title}
	return theRegistry.lookUp()
}

// A linkAboveLink declares the decoder that its embedded struct only inherits.
type linkAboveLink struct{ link }

func (l *linkAboveLink) UnmarshalBinary(data []byte) error {
	l.URL = new(url.URL)
	return errors.Join(theRegistry.lookUp(), l.URL.UnmarshalBinary(data))
}

type registeredName struct{ event }

func (r *registeredName) UnmarshalBinary(data []byte) error {
	return errors.Join(theRegistry.lookUp(), r.Time.UnmarshalBinary(data))
}

// A registeredYear derives the field that its inherited AppendBinary omits.
type registeredYear struct{ event }

func (r *registeredYear) UnmarshalBinary(data []byte) error {
	if err := theRegistry.lookUp(); err != nil {
		return err
	}
	return (*yearly)(r).UnmarshalBinary(data)
}

// A registeredMail has a MarshalBinary for another library, and decodes what it inherits.
type registeredMail struct{ mailDate }

func (r *registeredMail) UnmarshalBinary(data []byte) error {
	return errors.Join(theRegistry.lookUp(), r.Time.UnmarshalBinary(data))
}

// All these values come back equal once the registry is ready, so none may be refused before that.
func TestSaveSucceedsWhateverTheStateOfADeclaredDecoder(t *testing.T) {
	cart := &url.URL{Path: "/cart"}
	for _, row := range []struct {
		name string
		test func(*testing.T)
	}{
		{"embedded value", savesWith(0, registeredTime{someDay})},
		{"embedded value with an own encoder", savesWith(0, registeredDay{})},
		{"embedded pointer", savesWith(0, registeredLink{cart})},
		{"embedded pointer, embedded again", savesWith(0, struct{ registeredLink }{registeredLink{cart}})},
		{"embedded pointer, one level below the decoder", savesWith(0, linkAboveLink{link{cart}})},
		{"embedded pointer behind a pointer", savesWith(0, &registeredLink{cart})},
		{"embedded pointer in a slice", savesWith(0, []registeredLink{{cart}})},
		{"embedded pointer with an own encoder", savesWith(0, registeredPage{cart, "cart"})},
		{"embedded interface", savesWith(0, registeredCodec{cart})},
		{"omitted field that is not set", savesWith(0, registeredName{event{Time: someDay}})},

		// See "Embedded type saves a part of a value" in docs/known-faults.md. Only the decoder can tell these from a loss.
		{"omitted field", savesWith(1, registeredYear{event{someDay, "2026"}})},
		{"bypassed MarshalBinary", savesWith(2, registeredMail{mailDate{someDay}})},
	} {
		t.Run(row.name, row.test)
	}
}

// savesWith saves v in each state of the registry, with at most maxLookups calls of its decoder.
func savesWith[T any](maxLookups int, v T) func(*testing.T) {
	return func(t *testing.T) {
		for state, failure := range map[string]func() error{
			"ready":  nil,
			"fails":  func() error { return errors.New("not registered") },
			"panics": func() error { panic("not registered") },
		} {
			t.Run(state, func(t *testing.T) {
				theRegistry = registry{failure: failure}
				encoded := mustEncode(t, v)
				require.LessOrEqual(t, theRegistry.lookups, maxLookups)

				theRegistry = registry{}
				loaded, err := binaryvalue.Decode[T](encoded)
				require.NoError(t, err)
				require.Equal(t, v, loaded)
			})
		}
	}
}

// A nickname has methods that accept nil.
type nickname struct{ text string }

func (n *nickname) MarshalBinary() ([]byte, error) {
	if n == nil {
		return nil, nil
	}
	return []byte(n.text), nil
}

func (n *nickname) UnmarshalBinary(data []byte) error {
	if n != nil {
		n.text = string(data)
	}
	return nil
}

// A scratch has methods that leave it out on purpose.
type scratch struct{ buffer []byte }

func (*scratch) MarshalBinary() ([]byte, error) { return nil, nil }

func (*scratch) UnmarshalBinary([]byte) error { return nil }

// A salted never has the same encoding twice.
type salted struct{ *scratch }

func (salted) MarshalBinary() ([]byte, error) { return []byte(rand.Text()), nil }

func TestDecoderThatAcceptsNilMustLoseNothingThatWasEncoded(t *testing.T) {
	type user struct{ *nickname }
	type worker struct{ *scratch }
	t.Run("encoded", isRefused(user{&nickname{"Ann"}}))
	t.Run("nil", comesBack(user{}))
	t.Run("nil with several encodings", comesBack(salted{}))
	t.Run("left out on purpose", func(t *testing.T) {
		require.Zero(t, reloaded(t, worker{&scratch{[]byte("temporary")}}))
	})
}
