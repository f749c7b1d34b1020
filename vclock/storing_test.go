package vclock_test

import (
	"encoding/json"
	"fmt"
	"net/netip"
	"runtime"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/vclock"
)

// A program calls Extend every second, also while the time of day is wrong.
func TestDurableAcceptsAJumpOnlyAfterAMinute(t *testing.T) {
	timeOfDay, disk := newFakeTime(), &fakeDisk{}
	clock := vclock.NewDurable(0, vclock.HybridConfig{Now: timeOfDay.Now})
	jump := func() {
		require.NoError(t, clock.Extend(5*time.Second, disk.save))
		before := disk.saved
		timeOfDay.shift(8 * time.Hour)
		for range 60 {
			require.ErrorContains(t, clock.Extend(5*time.Second, disk.save), "time of day")
			timeOfDay.shift(time.Second)
		}
		require.Equal(t, before, disk.saved)
	}
	jump()
	timeOfDay.shift(-8 * time.Hour) // corrected
	jump()
	require.NoError(t, clock.Extend(5*time.Second, disk.save), "the new time has lasted")
	_, err := clock.Now()
	require.NoError(t, err)
}

func TestDurableTakesNoPauseForAJump(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		timeOfDay, disk := newFakeTime(), &fakeDisk{}
		clock := vclock.NewDurable(0, vclock.HybridConfig{Now: timeOfDay.Now})
		for _, shift := range []time.Duration{0, 5 * time.Minute, 5 * time.Minute, -time.Hour, time.Hour} {
			timeOfDay.shift(shift)
			require.NoError(t, clock.Extend(10*time.Minute, disk.save), shift)
		}
		clock = vclock.NewDurable(0, vclock.HybridConfig{})
		for range 3 {
			require.NoError(t, clock.Extend(time.Second, disk.save))
			time.Sleep(time.Hour)
		}
	})
}

func TestLamportComesBackFromJSON(t *testing.T) {
	var saved, loaded vclock.Lamport
	saved.Tick()
	data, err := json.Marshal(&saved)
	require.NoError(t, err)
	require.NoError(t, json.Unmarshal(data, &loaded))
	require.EqualValues(t, 2, loaded.Tick())
	require.ErrorIs(t, json.Unmarshal([]byte("{}"), &loaded), vclock.ErrCorrupt)
	require.NoError(t, json.Unmarshal(data, &loaded))
	require.Equal(t, "2", fmt.Sprint(&loaded), "the clock never goes back")
}

func TestJSONThatWouldLoseDataIsAnError(t *testing.T) {
	type private struct{ n int }
	var hidden vclock.Siblings[private]
	hidden.Put("a", vclock.Clock{}, private{n: 1})
	var binary vclock.Siblings[string]
	binary.Put("a", vclock.Clock{}, "\xff")
	for _, value := range []any{hidden, binary, vclock.NewHybrid(vclock.HybridConfig{}), vclock.NewDurable(1, vclock.HybridConfig{})} {
		data, err := json.Marshal(value)
		require.Error(t, err, "%T became %s", value, data)
	}
	require.ErrorIs(t, json.Unmarshal([]byte(`{"milk":2}`), &binary), vclock.ErrCorrupt)
	require.Equal(t, 1, binary.Len())
}

type meeting struct {
	time.Time
	Name string
}

type declaredMeeting struct{ meeting }

func (m declaredMeeting) MarshalJSON() ([]byte, error) { return json.Marshal([]any{m.Time, m.Name}) }

// encoding/json calls a method with a pointer receiver only for a value that has an address.
type pointerMeeting struct {
	time.Time
	Name string
}

func (m *pointerMeeting) MarshalJSON() ([]byte, error) { return json.Marshal([]any{m.Time, m.Name}) }

type room struct{ Floor int }

func (r *room) MarshalText() ([]byte, error) { return fmt.Append(nil, r.Floor), nil }

func TestJSONRefusesAFieldThatAnEmbeddedTypeHides(t *testing.T) {
	type host struct {
		netip.Addr // has only MarshalText
		Name       string
	}
	type skipping struct {
		time.Time
		Cache meeting `json:"-"`
	}
	type namedRoom struct {
		room
		Name string
	}
	now := time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)
	party := meeting{now, "party"}
	for name, row := range map[string]struct {
		value     any
		isRefused bool
	}{
		"MarshalJSON":           {party, true},
		"MarshalText":           {host{netip.IPv6Loopback(), "web"}, true},
		"pointer":               {&party, true},
		"embedded twice":        {struct{ meeting }{party}, true},
		"field":                 {struct{ Next meeting }{party}, true},
		"collections":           {map[string][]any{"ann": {1, party}}, true},
		"declared, in a map":    {map[string]pointerMeeting{"ann": {now, "party"}}, true},
		"inherited, in a slice": {[]namedRoom{{room{1}, "hall"}}, true},
		"declared, in a slice":  {[]pointerMeeting{{now, "party"}}, false},
		"inherited, in a map":   {map[string]namedRoom{"ann": {room{1}, "hall"}}, false},
		"two embedded encoders": {struct {
			netip.Addr
			netip.Prefix
			At meeting
		}{At: party}, true},
		"only the embedded field set": {meeting{Time: now}, false},
		"declared method":             {declaredMeeting{party}, false},
		"skipped field":               {skipping{now, party}, false},
		"named field":                 {struct{ At, Until time.Time }{now, now}, false},
		"bytes":                       {[]byte("milk"), false},
		"nil":                         {nil, false},
	} {
		t.Run(name, func(t *testing.T) {
			var s vclock.Siblings[any]
			s.Put("a", vclock.Clock{}, row.value)
			data, err := json.Marshal(s)
			if row.isRefused {
				require.ErrorContains(t, err, "without the field Name", "%s", data)
			} else {
				require.NoError(t, err)
			}
		})
	}
}

func TestJSONUsesAPointerMethodOfTheValue(t *testing.T) {
	var s vclock.Siblings[pointerMeeting]
	s.Put("a", vclock.Clock{}, pointerMeeting{Name: "party"})
	data, err := json.Marshal(s)
	require.NoError(t, err)
	require.Contains(t, string(data), "party")
}

func TestJSONSavesATreeWhoseNodesEmbedTheirParent(t *testing.T) {
	type node struct {
		*node    // encoding/json skips it
		Value    any
		Children []*node
	}
	root := &node{Value: "root"}
	for i := range 10 {
		root.Children = append(root.Children, &node{node: root, Value: i})
	}
	var s vclock.Siblings[*node]
	s.Put("a", vclock.Clock{}, root)
	data, err := json.Marshal(s)
	require.NoError(t, err)
	require.Contains(t, string(data), `{"Value":9,"Children":null}`)
}

func TestJSONDoesNotSearchPlainValues(t *testing.T) {
	type item struct {
		Name  string
		Added time.Time
		Parts []item
	}
	var s vclock.Siblings[[]item]
	items := slices.Repeat([]item{{Name: "milk", Added: time.Unix(1, 0)}}, 1000)
	s.Put("a", vclock.Clock{}, items)
	plain := testing.AllocsPerRun(1, func() { _, _ = json.Marshal(items) })
	checked := testing.AllocsPerRun(1, func() { _, _ = s.MarshalJSON() })
	require.Less(t, checked-plain, float64(len(items)))
}

func TestContextOfDecodedSiblingsDoesNotKeepTheValues(t *testing.T) {
	const loads, size = 32, 256 << 10
	heapInUse := func() int64 {
		var stats runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&stats)
		return int64(stats.HeapAlloc)
	}
	var saved vclock.Siblings[[]byte]
	saved.Put("first", vclock.Clock{}, make([]byte, size))
	saved.Put("second", vclock.Clock{}, nil)
	_, want := saved.Get()
	data, err := saved.MarshalBinary()
	require.NoError(t, err)

	before := heapInUse()
	contexts := make([]vclock.Clock, loads)
	for i := range contexts {
		var loaded vclock.Siblings[[]byte]
		require.NoError(t, loaded.UnmarshalBinary(data))
		_, contexts[i] = loaded.Get()
	}
	require.Less(t, heapInUse()-before, int64(loads*size/4))
	for _, got := range contexts {
		require.Equal(t, want.String(), got.String())
	}
}
