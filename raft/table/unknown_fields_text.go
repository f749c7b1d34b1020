package table

// This file takes JSON apart and puts it together again. Each part keeps its text, because a json.RawMessage
// would notice another order of names, or other escapes.

import (
	"encoding/json"
	"maps"
	"slices"
	"strings"

	"github.com/parley-go/parley/internal/wholejson"
)

type jsonKind int

const (
	jsonOther jsonKind = iota
	jsonNumber
	jsonObject
	jsonList
)

// A part is a JSON value.
type part struct {
	kind     jsonKind
	text     string // empty for an object or a list that merge has made
	fields   map[string]*part
	elements []*part
}

// parse needs valid JSON, so the decoder returns no errors.
func parse(data string) *part {
	d := json.NewDecoder(strings.NewReader(data))
	d.UseNumber()
	return parseNext(d, data)
}

func parseNext(d *json.Decoder, data string) *part {
	p, start := &part{}, d.InputOffset()
	switch token, _ := d.Token(); token {
	case json.Delim('{'):
		p.kind, p.fields = jsonObject, map[string]*part{}
		for d.More() {
			token, _ := d.Token()
			name, _ := token.(string)
			p.fields[name] = parseNext(d, data)
		}
		_, _ = d.Token()
	case json.Delim('['):
		for p.kind = jsonList; d.More(); {
			p.elements = append(p.elements, parseNext(d, data))
		}
		_, _ = d.Token()
	default:
		if _, ok := token.(json.Number); ok {
			p.kind = jsonNumber
		}
	}
	p.text = strings.TrimLeft(data[start:d.InputOffset()], ",: \t\r\n") // the decoder reads a separator with the next token
	return p
}

func (p *part) String() string {
	if p.text != "" {
		return p.text
	}
	return string(p.appendTo(nil))
}

func (p *part) appendTo(b []byte) []byte {
	if p.text != "" {
		return append(b, p.text...)
	}
	if p.kind == jsonList {
		b = append(b, '[')
		for i, element := range p.elements {
			if i > 0 {
				b = append(b, ',')
			}
			b = element.appendTo(b)
		}
		return append(b, ']')
	}
	b = append(b, '{')
	for i, name := range slices.Sorted(maps.Keys(p.fields)) {
		if i > 0 {
			b = append(b, ',')
		}
		quoted, _ := wholejson.Unchecked(name) // a string cannot fail
		b = p.fields[name].appendTo(append(append(b, quoted...), ':'))
	}
	return append(b, '}')
}
