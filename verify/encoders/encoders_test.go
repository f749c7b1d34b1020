package encoders

import (
	"fmt"
	"os"
	"reflect"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/crdt"
	"github.com/parley-go/parley/vclock"
)

const omitEmpty = `json:",omitempty" msgpack:",omitempty" cbor:",omitempty" xml:",omitempty" yaml:",omitempty" toml:",omitempty" bson:",omitempty"`

func forEachPair(t *testing.T, test func(*testing.T, encoder, sample)) {
	for _, e := range encoders {
		for _, s := range samples() {
			t.Run(e.name+"/"+s.name(), func(t *testing.T) { test(t, e, s) })
		}
	}
}

func requireLoads(t *testing.T, e encoder, encoded []byte, want document) {
	loaded := document{reflect.New(want.Type()).Elem()}
	require.NoError(t, e.unmarshal(encoded, loaded.pointer()), "%q", encoded)
	require.Equal(t, want.owner(), loaded.owner())
	require.Equal(t, want.state(), loaded.state(), "%q", encoded)
}

func TestEncoderSavesTheTypesThatHaveItsFormAndRefusesTheOthers(t *testing.T) {
	forEachPair(t, func(t *testing.T, e encoder, s sample) {
		saved := documentWith(reflect.ValueOf(s.value), "")
		encoded, err := e.marshal(saved.pointer())
		if e.uses&s.has == 0 {
			require.Error(t, err, "%q", encoded)
			return
		}
		require.NoError(t, err)
		requireLoads(t, e, encoded, saved)
	})
}

// A field that is no pointer hides the methods with a pointer receiver from some encoders. With
// omitempty, some take a struct for empty if its exported fields are.
func TestFieldWithoutAPointerIsSavedWholeOrRefused(t *testing.T) {
	for name, tag := range map[string]reflect.StructTag{"plain": "", "omitempty": omitEmpty} {
		t.Run(name, func(t *testing.T) {
			forEachPair(t, func(t *testing.T, e encoder, s sample) {
				saved := documentWith(reflect.ValueOf(s.value).Elem(), tag)
				if encoded, err := e.marshal(saved.Interface()); err == nil {
					requireLoads(t, e, encoded, saved)
				}
			})
		})
	}
}

func TestErrorNamesTheAlternative(t *testing.T) {
	for _, e := range encoders {
		if e.uses == asText {
			t.Run(e.name, func(t *testing.T) {
				_, err := e.marshal(documentWith(reflect.ValueOf(crdt.NewORSet[string]("web")), "").pointer())
				require.ErrorContains(t, err, "use MarshalBinary")
			})
		}
	}
}

// The types declare no method for these encoders, which an embedding struct would inherit.
func TestEmbeddingStructKeepsItsOtherFields(t *testing.T) {
	type skipping struct {
		*crdt.GCounter `xml:"-" yaml:"-" toml:"-" bson:"-"`
		Owner          string
	}
	type embedding struct {
		*crdt.GCounter
		*vclock.Lamport
		Owner string
	}
	views := crdt.NewGCounter("web").Add(1)
	for _, e := range encoders {
		if e.uses&(asJSON|asBinary) != 0 {
			continue
		}
		t.Run(e.name, func(t *testing.T) {
			encoded, err := e.marshal(&skipping{views, "ann"})
			require.NoError(t, err)
			var loaded embedding
			require.NoError(t, e.unmarshal(encoded, &loaded))
			require.Equal(t, "ann", loaded.Owner)

			encoded, err = e.marshal(&embedding{views, new(vclock.Lamport), "ann"})
			require.Error(t, err, "%q", encoded)
		})
	}
}

// The file has each document that v0.17.0 could save and load. Many of them lack their state, but their
// other fields must still load.
func TestStoredDocumentsLoad(t *testing.T) {
	stored := map[string][]byte{}
	for line := range strings.Lines(string(must(os.ReadFile("testdata/release17/documents.txt")))) {
		name, quoted, _ := strings.Cut(strings.TrimSpace(line), " ")
		stored[name] = []byte(must(strconv.Unquote(quoted)))
	}
	forEachPair(t, func(t *testing.T, e encoder, s sample) {
		name := fmt.Sprint(e.name, "/", s.name())
		encoded, isStored := stored[name]
		delete(stored, name)
		hasState := e.uses&s.has != 0
		if !isStored && !hasState {
			return
		}
		loaded := newDocument(reflect.TypeOf(s.value), "")
		require.NoError(t, e.unmarshal(encoded, loaded.pointer()))
		require.Equal(t, "ann", loaded.owner())
		if !hasState {
			return
		}
		require.Equal(t, fmt.Sprint(s.value), fmt.Sprint(loaded.Field(1)))
		if e.name != "gob" { // it numbers the types in the order in which a process meets them
			require.Equal(t, encoded, must(e.marshal(loaded.pointer())))
		}
	})
	require.Empty(t, stored, "documents without a sample")
}
