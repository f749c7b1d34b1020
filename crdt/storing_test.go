package crdt_test

import (
	"bytes"
	"encoding/gob"
	"encoding/json"
	"fmt"
	"net/url"
	"reflect"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/crdt"
)

// A struct can have a field of type GSet instead of *GSet.
func TestEveryTypeIsStoredWithoutAPointer(t *testing.T) {
	for _, s := range samples() {
		value := reflect.ValueOf(s.value).Elem().Interface()
		data, err := json.Marshal(value)
		require.NoError(t, err, s.name)
		back := s.empty()
		require.NoError(t, json.Unmarshal(data, back), s.name)
		require.Equal(t, encodeAny(t, s.value), encodeAny(t, back), s.name)
		require.Equal(t, fmt.Sprint(s.value), fmt.Sprint(value), s.name)
	}
}

func TestGobKeepsEveryType(t *testing.T) {
	for _, s := range samples() {
		t.Run(s.name, func(t *testing.T) {
			var saved bytes.Buffer
			require.NoError(t, gob.NewEncoder(&saved).Encode(s.value))
			loaded := s.empty()
			require.NoError(t, gob.NewDecoder(&saved).Decode(loaded))
			require.Equal(t, encodeAny(t, s.value), encodeAny(t, loaded))
		})
	}
}

// asJSON is a value that encodes itself, as most structs of users do.
type asJSON[T any] struct{ value T }

func (j asJSON[T]) MarshalBinary() ([]byte, error)     { return json.Marshal(j.value) }
func (j *asJSON[T]) UnmarshalBinary(data []byte) error { return json.Unmarshal(data, &j.value) }

func TestValuesAreLoadedAfterTheirTypeGotAField(t *testing.T) {
	type before struct{ Name string }
	type after struct{ Name, City string }
	saved, loaded := crdt.NewLWWMap[int, asJSON[before]]("a"), crdt.NewLWWMap[int, asJSON[after]]("a")
	saved.Set(1, 7, asJSON[before]{before{"Ann"}})
	require.NoError(t, loaded.UnmarshalBinary(encode(t, saved)))
	user, _ := loaded.Get(7)
	require.Equal(t, after{Name: "Ann"}, user.value)
	require.NoError(t, saved.UnmarshalBinary(encode(t, loaded)), "after a rollback")
}

// unordered has several encodings for one value, like a map in gob or in protocol buffers.
type unordered map[byte]bool

func (u unordered) MarshalBinary() (data []byte, err error) {
	for b := range u {
		data = append(data, b)
	}
	return data, nil
}

func (u *unordered) UnmarshalBinary(data []byte) error {
	*u = unordered{}
	for _, b := range data {
		(*u)[b] = true
	}
	return nil
}

func TestValuesWithSeveralEncodings(t *testing.T) {
	for range 50 {
		r, back := crdt.NewLWWRegister[unordered]("a"), new(crdt.LWWRegister[unordered])
		require.NotPanics(t, func() { r.Set(1, unordered{1: true, 2: true, 3: true, 4: true}) })
		require.NoError(t, back.UnmarshalBinary(encode(t, r)))
		require.False(t, r.Merge(back))
	}
}

func TestAllDocumentedElementsAreAccepted(t *testing.T) {
	type present struct{}
	require.NotPanics(t, func() { roundTrip(t, present{}) })
	require.NotPanics(t, func() { roundTrip(t, url.URL{Scheme: "https", Host: "shop"}) }, "its methods have a pointer receiver")
}

func TestNilPointerIsRefused(t *testing.T) {
	_, err := crdt.NewMVRegister[*point]("a").Set(nil).MarshalBinary()
	require.ErrorIs(t, err, crdt.ErrUnsupported)
}

// A program can save the merged deltas of an object as its state.
func TestRemovalsAfterADeltaWasLoaded(t *testing.T) {
	set := crdt.NewORSet[string]("a")
	added := set.Add("x", "y")
	added.Merge(set.Remove("y"))
	changeLoadedDelta(t, crdt.NewORSet[string], added, func(s *stringSet) { s.Remove("x") })
	changeLoadedDelta(t, crdt.NewORSet[string], added, func(s *stringSet) { s.Clear() })
	changeLoadedDelta(t, crdt.NewORSet[string], added, func(s *stringSet) { s.Add("z") })
	changeLoadedDelta(t, crdt.NewRWSet[int], crdt.NewRWSet[int]("a").Add(1), func(s *crdt.RWSet[int]) { s.Remove(1) })
	changeLoadedDelta(t, crdt.NewEWFlag, crdt.NewEWFlag("a").Enable(), func(f *crdt.EWFlag) { f.Disable() })
	changeLoadedDelta(t, crdt.NewDWFlag, crdt.NewDWFlag("a").Enable(), func(f *crdt.DWFlag) { f.Disable() })
	changeLoadedDelta(t, crdt.NewMVRegister[int], crdt.NewMVRegister[int]("a").Set(1), func(r *crdt.MVRegister[int]) { r.Set(2) })
	newMap := crdt.NewORMap[string, *stringSet]
	updated := newMap("a").Update("k", func(s *stringSet) { s.Add("x", "y") })
	changeLoadedDelta(t, newMap, updated, func(m *mapOfSets) { m.Remove("k") })
	changeLoadedDelta(t, newMap, updated, func(m *mapOfSets) { m.Update("k", func(s *stringSet) { s.Remove("x") }) })
}

func changeLoadedDelta[S crdt.State[S]](t *testing.T, newState func(string) S, delta S, change func(S)) {
	t.Helper()
	loaded, peer := newState("b"), newState("peer")
	peer.Merge(delta)
	require.NoError(t, loaded.UnmarshalBinary(encode(t, delta)))
	change(loaded)
	require.NotEqual(t, peer.String(), loaded.String())
	require.NoError(t, loaded.UnmarshalBinary(encode(t, loaded)))
	peer.Merge(loaded)
	require.Equal(t, loaded.String(), peer.String())
}
