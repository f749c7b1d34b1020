package pubsub

import (
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/parley-go/parley/internal/codec"
	"github.com/parley-go/parley/pubsub/internal/reserved"
	"github.com/parley-go/parley/pubsub/internal/store"
)

// A body is the data of an entry of a topic.
type body struct {
	key     string
	headers []Header
	value   []byte
}

func (b *body) fields(c *codec.Codec) {
	codec.Bytes(c, &b.key)
	for i := range codec.Len(c, &b.headers, MaxHeaders) {
		codec.Bytes(c, &b.headers[i].Name)
		codec.Bytes(c, &b.headers[i].Value)
	}
	codec.Bytes(c, &b.value)
}

func (b *body) encode() []byte {
	c := codec.Codec{Data: make([]byte, 0, 8+len(b.key)+len(b.value)+128*len(b.headers))}
	b.fields(&c)
	return c.Data
}

func decodeBody(data []byte) (b body, err error) {
	c := codec.Decoder(data)
	if b.fields(c); !c.Done() {
		return body{}, errMalformed
	}
	return b, nil
}

// header returns the value of the last header with this name.
func (b *body) header(name string) (value string) {
	for _, h := range b.headers {
		if h.Name == name {
			value = h.Value
		}
	}
	return value
}

// keyHash returns the hash of the key, or 0 if there is none. A collision is harmless, because it
// only makes two keys wait for each other.
func (b *body) keyHash() uint64 {
	if b.key == "" {
		return 0
	}
	return xxhash.Sum64String(b.key) | 1
}

// idOf returns the ID in an encoded body, if there is one.
func idOf(data []byte) string {
	b, _ := decodeBody(data)
	return b.header(reserved.ID)
}

// decodeMessage returns the message in an entry. Its value refers to the data of the entry.
func decodeMessage(topic string, e store.Entry, delivery int) (Message, error) {
	b, err := decodeBody(e.Data)
	m := Message{Topic: topic, Offset: Offset(e.Offset), Time: time.Unix(0, e.Time), Key: b.key, Value: b.value, Delivery: delivery}
	if len(b.headers) > 0 {
		m.Headers = make(map[string]string, len(b.headers))
		for _, h := range b.headers {
			m.Headers[h.Name] = h.Value
		}
	}
	return m, err
}

// A letter is the data of an entry among the dead letters of a group.
type letter struct {
	message    store.Entry
	deliveries int
	reason     string
}

func (l *letter) fields(c *codec.Codec) {
	entryFields(c, &l.message)
	codec.Int(c, &l.deliveries)
	codec.Bytes(c, &l.reason)
}

const letterVersion = 1

func (l *letter) encode() []byte {
	return encode(letterVersion, len(l.message.Data)+len(l.reason), l.fields)
}

func decodeLetter(data []byte) (l letter, err error) {
	var version uint8
	err = decode(data, &version, letterVersion, l.fields)
	return l, err
}
