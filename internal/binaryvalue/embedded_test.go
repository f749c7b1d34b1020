package binaryvalue_test

// An inherited encoder omits the fields beside its type. These tests vary the methods of that type, the
// depth of the field, and what the decoder does with it.

import (
	"net/netip"
	"net/url"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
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

type period struct {
	time.Time
	End time.Time
}

// A shift derives a field at each depth, in the zone of its start.
type shift struct {
	period
	Next time.Time
}

func (s *shift) UnmarshalBinary(data []byte) error {
	err := s.Time.UnmarshalBinary(data)
	s.End = s.Add(time.Hour)
	s.Next = s.Add(24 * time.Hour)
	return err
}

type rule struct {
	netip.Prefix
	Match func(netip.Addr) bool
}

// An allowRule derives a field that never equals itself.
type allowRule struct{ rule }

func (a *allowRule) UnmarshalBinary(data []byte) error {
	err := a.Prefix.UnmarshalBinary(data)
	a.Match = a.Contains
	return err
}

// A siteBookmark derives the fields at both depths from its URL.
type siteBookmark struct {
	bookmark
	Site string
}

func (b *siteBookmark) UnmarshalBinary(data []byte) error {
	if err := b.bookmark.UnmarshalBinary(data); err != nil {
		return err
	}
	b.Title = b.Path
	b.Site = b.Host
	return nil
}

func TestDerivedFieldIsNotRefused(t *testing.T) {
	cart := link{&url.URL{Scheme: "https", Host: "shop.test", Path: "/cart"}}
	t.Run("beside a pointer", comesBack(siteBookmark{bookmark{cart, "/cart"}, "shop.test"}))
	t.Run("equal times", func(t *testing.T) {
		start := someDay.In(time.FixedZone("CET", 3600))
		saved := shift{period{start, start.Add(time.Hour)}, start.Add(24 * time.Hour)}
		loaded := reloaded(t, saved)
		require.True(t, loaded.End.Equal(saved.End))
		require.True(t, loaded.Next.Equal(saved.Next))
	})
	t.Run("a function, saved again", func(t *testing.T) {
		loaded := reloaded(t, allowRule{rule{Prefix: netip.MustParsePrefix("10.0.0.0/8")}})
		require.True(t, reloaded(t, loaded).Match(netip.MustParseAddr("10.1.2.3")))
	})
}

// A numberedLink declares its encoder, but inherits the decoder of a pointer.
type numberedLink struct{ link }

func (numberedLink) AppendBinary(b []byte) ([]byte, error) { return append(b, '1'), nil }

func TestDecoderOfANilPointerIsRefusedAtEachDepth(t *testing.T) {
	t.Run("two", isRefused(numberedLink{link{&url.URL{}}}))
	t.Run("three", isRefused(struct{ numberedLink }{numberedLink{link{&url.URL{}}}}))
}

func TestTrialLoadMayTurnAnEmptyFieldIntoNil(t *testing.T) {
	type tagged struct {
		time.Time
		Tags   []string
		Labels map[string]string
	}
	type post struct{ tagged }
	empty := post{tagged{someDay, []string{}, map[string]string{}}}
	require.Equal(t, post{tagged{Time: someDay}}, reloaded(t, empty))
	requireRefused(t, post{tagged{Time: someDay, Tags: []string{"new"}}}, "Tags")
}

// A countedPage embeds the page before it, and counts the calls of its encoder.
type countedPage struct {
	*url.URL
	History
	calls *int
}

type History struct{ Previous *countedPage }

func (p *countedPage) AppendBinary(b []byte) ([]byte, error) {
	*p.calls++
	return append(b, "/cart"...), nil
}

func (*countedPage) UnmarshalBinary([]byte) error { return nil }

func TestCheckEncodesEachLinkOfAChainOnce(t *testing.T) {
	const length = 10
	var last *countedPage
	calls := 0
	for range length {
		last = &countedPage{&url.URL{}, History{last}, &calls}
	}
	mustEncode(t, last)
	require.Equal(t, length, calls)
}
