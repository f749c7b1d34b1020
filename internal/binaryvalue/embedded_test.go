package binaryvalue_test

// An inherited encoder omits the fields beside its type. These tests vary the methods of that type, the
// depth of the field, and what the decoder does with it.

import (
	"net/url"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/internal/binaryvalue"
)

// An encodedID has only an encoder.
type encodedID string

func (id encodedID) MarshalBinary() ([]byte, error) { return []byte(id), nil }

// A decodedID has only a decoder.
type decodedID string

func (id *decodedID) UnmarshalBinary(data []byte) error {
	*id = decodedID(data)
	return nil
}

type withOwnDecoder struct {
	encodedID
	Name string
}

func (w *withOwnDecoder) UnmarshalBinary(data []byte) error {
	w.encodedID = encodedID(data)
	return nil
}

type withOwnEncoder struct {
	decodedID
	Name string
}

func (w withOwnEncoder) MarshalBinary() ([]byte, error) { return []byte(w.decodedID), nil }

// A withDefault loads the same name, whichever it had.
type withDefault event

func (w *withDefault) UnmarshalBinary(data []byte) error {
	w.Name = "unknown"
	return w.Time.UnmarshalBinary(data)
}

// A bookmark has a default too, beside a type that cannot be loaded alone.
type bookmark struct {
	link
	Title string
}

func (b *bookmark) UnmarshalBinary(data []byte) (err error) {
	b.Title = "untitled"
	b.URL, err = url.Parse(string(data))
	return err
}

func TestLostFieldIsRefused(t *testing.T) {
	t.Run("beside an encoder", isRefused(withOwnDecoder{"u1", "Ann"}))
	t.Run("beside an encoder, embedded again", isRefused(struct{ withOwnDecoder }{withOwnDecoder{"u1", "Ann"}}))
	t.Run("beside a decoder", isRefused(withOwnEncoder{"u1", "Ann"}))
	t.Run("beside a decoder, embedded again", isRefused(struct{ withOwnEncoder }{withOwnEncoder{"u1", "Ann"}}))
	t.Run("replaced by a default", isRefused(withDefault{someDay, "Ann"}))
	t.Run("replaced by a default, beside a pointer", isRefused(bookmark{link{&url.URL{Path: "/cart"}}, "Cart"}))
}

// A numberedLink declares its encoder, but inherits the decoder of a pointer.
type numberedLink struct{ link }

func (numberedLink) AppendBinary(b []byte) ([]byte, error) { return append(b, '1'), nil }

func TestDecoderOfANilPointerIsRefusedAtEachDepth(t *testing.T) {
	t.Run("two", isRefused(numberedLink{link{&url.URL{}}}))
	t.Run("three", isRefused(struct{ numberedLink }{numberedLink{link{&url.URL{}}}}))
}

func TestUnexportedFieldBesideAnEmbeddedTypeIsSavedOrRefused(t *testing.T) {
	type note struct {
		time.Time
		text string
	}
	requireRefused(t, note{someDay, "Sunday"}, "without the field text")
	t.Run("not set", comesBack(note{Time: someDay}))
}

// A chapter declares both methods, and counts the calls of its decoder.
type chapter struct {
	time.Time
	title string
}

var decodedChapters int

func (c chapter) AppendBinary(b []byte) ([]byte, error) { return append(b, c.title...), nil }

func (c *chapter) UnmarshalBinary(data []byte) error {
	decodedChapters++
	c.title = string(data)
	return nil
}

// A decoder can need a lock that the saver holds, or a table that the program fills later.
func TestSaveCallsNoDecoderOfAStruct(t *testing.T) {
	type book struct {
		chapter
		Pages int
	}
	before := decodedChapters
	mustEncode(t, chapter{title: "one"})
	mustEncode(t, book{chapter: chapter{title: "one"}})
	requireRefused(t, book{chapter{title: "one"}, 9}, "without the field Pages")
	require.Equal(t, before, decodedChapters)
}

func TestMethodsOfTwoEmbeddedTypesAreRefused(t *testing.T) {
	type both struct {
		encodedID
		decodedID
	}
	requireRefused(t, both{encodedID: "u1"}, "embeds several types")
}

func TestStoredValueOfARefusedTypeLoads(t *testing.T) {
	year, err := binaryvalue.Decode[yearly](mustEncode(t, someDay))
	require.NoError(t, err)
	require.Equal(t, yearly{event{someDay, "2026"}}, year)

	cart := &url.URL{Path: "/cart"}
	loaded, err := binaryvalue.Decode[ownLink](mustEncode(t, cart))
	require.NoError(t, err)
	require.Equal(t, ownLink{link{cart}}, loaded)
}
