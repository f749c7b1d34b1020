// Package header encodes the fields of a message, except for its value, as one NATS header.
// The format is that of the query of a URL.
package header

import (
	"errors"
	"net/url"
	"strconv"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/parley-go/parley/pubsub"
)

// Name is the name of the NATS header.
const Name = "Parley"

// IsReserved reports whether a NATS header belongs to the server or to this package.
func IsReserved(name string) bool {
	return name == Name || len(name) >= 5 && strings.EqualFold(name[:5], "Nats-")
}

// IsPlain reports whether h can also be a NATS header of its own: it arrives unchanged, and
// neither a server nor a client takes it for an instruction.
func IsPlain(h pubsub.Header) bool {
	// Some servers search all header bytes for the names of their own headers.
	return !IsReserved(h.Name) && !strings.Contains(h.Name, "Nats-") && !strings.Contains(h.Value, "Nats-") &&
		!strings.EqualFold(h.Name, "Status") && h.Value == strings.TrimSpace(h.Value) &&
		utf8.ValidString(h.Value) && !strings.ContainsFunc(h.Value, unicode.IsControl)
}

// hideReserved escapes the names of the server's headers in encoded text. Otherwise nats-server
// 2.10 would stop its search for a header at such a name, and miss the header.
func hideReserved(text string) string { return strings.ReplaceAll(text, "Nats-", "Nats%2D") }

// EncodeID encodes a pubsub.ID for the header Nats-Msg-Id.
func EncodeID(id string) string { return hideReserved(url.QueryEscape(id)) }

// EncodeMessage encodes the arguments of Append.
func EncodeMessage(key string, headers []pubsub.Header) string {
	if len(headers) == 0 {
		return "key=" + hideReserved(url.QueryEscape(key))
	}
	values := url.Values{"key": {key}}
	for _, h := range headers {
		values.Set("h."+h.Name, h.Value)
	}
	return hideReserved(values.Encode())
}

// Decode sets the fields of d that text contains. After an error, d has those that could be read.
// Only the dead letters of a group of format 1 have an offset, a time, a delivery and a reason.
func Decode(text string, d *pubsub.DeadLetter) error {
	if key, ok := strings.CutPrefix(text, "key="); ok && !strings.ContainsAny(key, "&;%+") {
		d.Key = key
		return nil
	}
	values, err := url.ParseQuery(text)
	d.Key = values.Get("key")
	for field := range values {
		if name, ok := strings.CutPrefix(field, "h."); ok {
			if d.Headers == nil {
				d.Headers = map[string]string{}
			}
			d.Headers[name] = values.Get(field)
		}
	}
	if !values.Has("offset") {
		return err
	}
	offset, offsetErr := strconv.ParseUint(values.Get("offset"), 10, 64)
	nanoseconds, timeErr := strconv.ParseInt(values.Get("time"), 10, 64)
	delivery, deliveryErr := strconv.Atoi(values.Get("delivery"))
	if err = errors.Join(err, offsetErr, timeErr, deliveryErr); err == nil {
		d.Offset, d.Time, d.Delivery, d.Reason = pubsub.Offset(offset), time.Unix(0, nanoseconds), delivery, values.Get("reason")
	}
	return err
}
