package main

import (
	"reflect"
	"testing"

	"github.com/stretchr/testify/require"
)

const frozenLogEntry = "\x01\x09" + "\x02\x03\x04\xff\xff\xff\xff\xff\xff\xff\xff\xff\x01\x05\x01\x01" + "\x01k\x01v\x01e"

func TestLogEntryEncodingIsFrozen(t *testing.T) {
	u := update{
		Operation: opIncrement, Condition: ifEqual, Expires: 4, Delta: -1, Index: 5, KeepTTL: true, ReturnOld: true,
		Key: []byte("k"), Value: []byte("v"), Expected: []byte("e"),
	}
	for _, field := range reflect.VisibleFields(reflect.TypeFor[update]()) {
		require.False(t, field.IsExported() && reflect.ValueOf(u).FieldByIndex(field.Index).IsZero(), "%s must be encoded, too", field.Name)
	}
	want := logEntry{Time: 9, Updates: []update{u}}
	require.Equal(t, frozenLogEntry, string(want.encode()))
	var got logEntry
	require.NoError(t, got.decode([]byte(frozenLogEntry)))
	require.Equal(t, want, got)
	for n := 3; n < len(frozenLogEntry); n++ {
		require.ErrorIs(t, got.decode([]byte(frozenLogEntry[:n])), errEntryTooShort)
	}
	require.ErrorContains(t, got.decode([]byte{2}), "version 2")
}

func FuzzLogEntry(f *testing.F) {
	f.Add([]byte(frozenLogEntry))
	f.Add([]byte("\x01\x00\x00\x00\x00\x00\x00\x00\x09\x00\x00\x00\x04\x01\x01\x00\x00"))
	f.Fuzz(func(t *testing.T, data []byte) {
		var entry, again logEntry
		if entry.decode(data) == nil && !isFirstLayoutEntry(data) && entry.Time != 0 {
			require.NoError(t, again.decode(entry.encode()))
			require.Equal(t, entry, again)
		}
	})
}
