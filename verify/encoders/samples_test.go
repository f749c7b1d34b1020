package encoders

import (
	"bytes"
	"encoding"
	"encoding/gob"
	"encoding/json"
	"encoding/xml"
	"fmt"
	"reflect"
	"strings"

	burntsushi "github.com/BurntSushi/toml"
	"github.com/fxamacker/cbor/v2"
	goccy "github.com/goccy/go-yaml"
	pelletier "github.com/pelletier/go-toml/v2"
	"github.com/vmihailenco/msgpack/v5"
	"go.mongodb.org/mongo-driver/v2/bson"
	"go.yaml.in/yaml/v3"

	"github.com/parley-go/parley/crdt"
	"github.com/parley-go/parley/ring"
	"github.com/parley-go/parley/vclock"
)

// A form is a set of the encodings that a type has, or that a library uses.
type form uint8

const (
	asJSON form = 1 << iota
	asBinary
	asText
)

type encoder struct {
	name      string
	uses      form
	marshal   func(value any) ([]byte, error)
	unmarshal func(document []byte, into any) error
}

var encoders = []encoder{
	{"json", asJSON, json.Marshal, json.Unmarshal},
	{"gob", asBinary, marshalGob, func(document []byte, into any) error { return gob.NewDecoder(bytes.NewReader(document)).Decode(into) }},
	{"msgpack", asBinary, msgpack.Marshal, msgpack.Unmarshal},
	{"cbor", asBinary, cbor.Marshal, cbor.Unmarshal},
	{"xml", asText, marshalXML, xml.Unmarshal},
	{"yaml", asText, yaml.Marshal, yaml.Unmarshal},
	{"goccy-yaml", asText, goccy.Marshal, goccy.Unmarshal},
	{"burntsushi-toml", asText, burntsushi.Marshal, burntsushi.Unmarshal},
	{"pelletier-toml", asText, pelletier.Marshal, pelletier.Unmarshal},
	{"bson", 0, bson.Marshal, bson.Unmarshal},
}

func marshalGob(value any) ([]byte, error) {
	var document bytes.Buffer
	err := gob.NewEncoder(&document).Encode(value)
	return document.Bytes(), err
}

// marshalXML names the root element, because a document has a type without a name.
func marshalXML(value any) ([]byte, error) {
	var document bytes.Buffer
	err := xml.NewEncoder(&document).EncodeElement(value, xml.StartElement{Name: xml.Name{Local: "order"}})
	return document.Bytes(), err
}

// A sample is a pointer to a value that is not empty.
type sample struct {
	has   form
	value any
}

func (s sample) name() string {
	name, _, _ := strings.Cut(reflect.TypeOf(s.value).Elem().String(), "[")
	return name
}

func samples() []sample {
	const replica, saved = "web#1", asJSON | asBinary
	var clock vclock.Clock
	clock.Tick("web")
	var siblings vclock.Siblings[string]
	siblings.Put("web", clock, "milk")
	var lamport vclock.Lamport
	lamport.Tick()
	names := []string{"a", "b"}
	nodes := must(ring.New(ring.Config{}, ring.Node{Name: "a"}, ring.Node{Name: "b"}))
	directory := ring.NewDirectory(nil)
	directory.Assign("tenant", "a")
	return []sample{
		{saved, crdt.NewGCounter(replica).Add(1)},
		{saved, crdt.NewPNCounter(replica).Add(-1)},
		{saved, crdt.NewBoundedCounter(replica).Add(1)},
		{saved, crdt.NewEWFlag(replica).Enable()},
		{saved, crdt.NewDWFlag(replica).Enable()},
		{saved, new(crdt.GSet[string]).Add("milk")},
		{saved, new(crdt.TwoPhaseSet[string]).Add("milk")},
		{saved, new(crdt.LWWSet[string]).Add(1, "milk")},
		{saved, crdt.NewORSet[string](replica).Add("milk")},
		{saved, crdt.NewRWSet[string](replica).Add("milk")},
		{saved, crdt.NewLWWRegister[string](replica).Set(1, "milk")},
		{saved, crdt.NewMVRegister[string](replica).Set("milk")},
		{saved, crdt.NewLWWMap[string, int](replica).Set(1, "milk", 2)},
		{saved, crdt.NewORMap[string, *crdt.GCounter](replica).Update("milk", func(n *crdt.GCounter) { n.Add(2) })},

		{saved | asText, &clock},
		{saved, &siblings},
		{asJSON, &lamport},
		{0, vclock.NewHybrid(vclock.HybridConfig{})},
		{0, vclock.NewDurable(1, vclock.HybridConfig{})},

		{saved, directory},
		{saved, must(ring.NewRange(ring.KeyRange{Start: "m", Node: "b"}))},
		{0, nodes},
		{0, nodes.Snapshot()},
		{0, ring.NewMaglev(names)},
		{0, ring.NewModulo(names)},
		{0, ring.NewJump(names)},
		{0, ring.NewRendezvous(names)},
		{0, ring.NewBounded(nodes, 1.25)},
		{0, must(ring.NewHotKeys(ring.HotKeysConfig{}))},
		{0, must(ring.NewSpread(nodes, ring.SpreadConfig{}))},
		{0, must(ring.NewPlan(nodes, nodes, ring.PlanConfig{}))},
	}
}

// A document is a struct with the fields Owner and State.
type document struct{ reflect.Value }

// newDocument returns a document whose State has this type and tag, and is zero.
func newDocument(state reflect.Type, tag reflect.StructTag) document {
	fields := []reflect.StructField{{Name: "Owner", Type: reflect.TypeFor[string]()}, {Name: "State", Type: state, Tag: tag}}
	return document{reflect.New(reflect.StructOf(fields)).Elem()}
}

func documentWith(state reflect.Value, tag reflect.StructTag) document {
	d := newDocument(state.Type(), tag)
	d.Field(0).SetString("ann")
	d.Field(1).Set(state)
	return d
}

func (d document) pointer() any  { return d.Addr().Interface() }
func (d document) owner() string { return d.Field(0).String() }

// state returns a text that is equal for equal states.
func (d document) state() string {
	state := reflect.Indirect(d.Field(1))
	if !state.IsValid() {
		return "nil"
	}
	if binary, ok := state.Addr().Interface().(encoding.BinaryMarshaler); ok {
		return fmt.Sprintf("%q", must(binary.MarshalBinary()))
	}
	return fmt.Sprint(state.Addr().Interface())
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}
