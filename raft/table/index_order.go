package table

// This file turns the JSON of a field into bytes that sort as its Go value does. Like index_json.go, it belongs to the
// format and must never change. So it does not use time.Parse, whose rules differ between versions of Go.

import (
	"crypto/sha256"
	"encoding/binary"
	"math"
	"strconv"
	"strings"
	"time"

	"github.com/parley-go/parley/internal/codec"
)

// A field is a place in a JSON text, with all that decides which value Go reads there.
type field struct {
	path     []string // the names of the members that lead to it
	kind     kind
	zero     string // the JSON that stands in if it is absent; if this is absent too, the field is nil
	pointers uint32 // bit i is set if the member path[i] is a pointer
}

type kind uint8

const (
	stringKind kind = iota
	integerKind
	floatKind
	boolKind
	timeKind
	float32Kind // Go rounds what a program with a wider type has written
)

// maxDepth is the most names in a path.
const maxDepth = 16

func (f *field) code(c *codec.Codec) {
	for i := range codec.Len(c, &f.path, maxDepth) {
		codec.Bytes(c, &f.path[i])
	}
	codec.Bounded(c, &f.kind, float32Kind)
	codec.Bytes(c, &f.zero)
	codec.Bounded(c, &f.pointers, 1<<len(f.path)-1)
}

func (f *field) isPointer(depth int) bool { return f.pointers&(1<<depth) != 0 }

// The first byte of an ordered field.
const (
	tagNil       = 0 // a nil pointer, or a zero value that has no text
	tagValue     = 1
	tagWrongType = 2 // the program that has declared the index cannot decode the row
)

// appendOrdered appends the bytes of the field if it has a JSON text. No result begins with another, so more can follow.
func (f *field) appendOrdered(b []byte, text string) []byte {
	if isAbsent(text) {
		text = f.zero
	}
	if isAbsent(text) {
		return append(b, tagNil)
	}
	withValue, ok := f.kind.appendValue(append(b, tagValue), text)
	if !ok {
		return append(b, tagWrongType)
	}
	return withValue
}

// appendValue appends the value that a text has, and reports whether it has one of this kind.
func (k kind) appendValue(b []byte, text string) (_ []byte, ok bool) {
	switch k {
	case stringKind:
		s, ok := unquote(text)
		return appendString(b, s), ok
	case integerKind:
		digits, negative := strings.CutPrefix(text, "-")
		magnitude, err := strconv.ParseUint(digits, 10, 64)
		return appendInteger(b, negative, magnitude), err == nil
	case floatKind:
		number, ok := parseFloat(text, 64)
		return appendFloat(b, number), ok
	case float32Kind:
		number, ok := parseFloat(text, 32)
		return appendFloat(b, number), ok
	case boolKind:
		return appendBool(b, text == "true"), text == "true" || text == "false"
	case timeKind:
		instant, ok := parseTime(text)
		return appendTime(b, instant), ok
	}
	return b, false
}

// Beyond maxOrdered bytes a string is replaced by its hash, because a row that exists cannot be refused.
const maxOrdered = 1 << 10

// appendString ends the string with a zero byte, so that it sorts before its continuations.
// The byte after each zero says what that zero stands for.
func appendString(b []byte, s string) []byte {
	const whole, hashed, zeroInside = 1, 2, 3
	for i := range min(len(s), maxOrdered) {
		b = append(b, s[i])
		if s[i] == 0 {
			b = append(b, zeroInside)
		}
	}
	if len(s) <= maxOrdered {
		return append(b, 0, whole)
	}
	hash := sha256.Sum256([]byte(s))
	b = append(b, 0, hashed)
	return append(b, hash[:]...)
}

// appendInteger has room for all of int64 and uint64, so the index does not depend on the width of the type.
func appendInteger(b []byte, negative bool, magnitude uint64) []byte {
	if negative && magnitude != 0 {
		b = append(b, 0)
		return binary.BigEndian.AppendUint64(b, ^magnitude)
	}
	b = append(b, 1)
	return binary.BigEndian.AppendUint64(b, magnitude)
}

const signBit = 1 << 63

// appendFloat gives -0 the bytes of 0, because the two are equal.
func appendFloat(b []byte, number float64) []byte {
	bits := math.Float64bits(number)
	if number < 0 {
		return binary.BigEndian.AppendUint64(b, ^bits)
	}
	return binary.BigEndian.AppendUint64(b, bits|signBit)
}

func appendBool(b []byte, value bool) []byte {
	if value {
		return append(b, 't')
	}
	return append(b, 'f')
}

func appendTime(b []byte, instant time.Time) []byte {
	b = binary.BigEndian.AppendUint64(b, uint64(instant.Unix())^signBit)
	return binary.BigEndian.AppendUint32(b, uint32(instant.Nanosecond()))
}

// maxFloatText has room for all digits of the largest float. Beyond 800 digits, strconv approximates.
const maxFloatText = 512

// parseFloat gives strconv only decimal texts of a limited length. So it relies only on correct rounding.
func parseFloat(text string, bitSize int) (number float64, ok bool) {
	if len(text) > maxFloatText || strings.TrimLeft(text, "0123456789+-.eE") != "" {
		return 0, false
	}
	number, err := strconv.ParseFloat(text, bitSize)
	return number, err == nil
}

// parseTime takes the form "2006-01-02T15:04:05.999999999+07:00". Like Go, it also takes an hour
// of one digit, a comma before the fraction, and an offset of up to 24:60.
func parseTime(text string) (instant time.Time, ok bool) {
	content, ok := unquote(text)
	r := timeReader{rest: content, failed: !ok}
	year := r.number(4, 9999, "-")
	month := time.Month(r.number(2, 12, "-"))
	day := r.number(2, 31, "T")
	hour := r.hour()
	minute := r.number(2, 59, ":")
	second := r.number(2, 59, "")
	nanos := r.fraction()
	offset := r.offset()
	onClock := time.Date(year, month, day, hour, minute, second, nanos, time.UTC)
	dayExists := onClock.Month() == month
	return onClock.Add(-offset), dayExists && !r.failed && r.rest == ""
}

// A timeReader takes the parts of a time from the beginning of rest.
type timeReader struct {
	rest   string
	failed bool
}

// take reports whether rest began with a prefix.
func (r *timeReader) take(prefix string) (found bool) {
	r.rest, found = strings.CutPrefix(r.rest, prefix)
	return found
}

func (r *timeReader) hasDigit() bool { return r.rest != "" && '0' <= r.rest[0] && r.rest[0] <= '9' }

// number takes a number with some digits, and the separator after it.
func (r *timeReader) number(digits, limit int, separator string) (n int) {
	for range digits {
		if !r.hasDigit() {
			r.failed = true
			return 0
		}
		n = 10*n + int(r.rest[0]-'0')
		r.rest = r.rest[1:]
	}
	hasSeparator := r.take(separator)
	if n > limit || !hasSeparator {
		r.failed = true
	}
	return n
}

func (r *timeReader) hour() int {
	if strings.IndexByte(r.rest, ':') == 1 {
		return r.number(1, 9, ":")
	}
	return r.number(2, 23, ":")
}

// fraction takes the fraction of the second, if there is one. It ignores the digits after the ninth.
func (r *timeReader) fraction() (nanos int) {
	if !r.take(".") && !r.take(",") {
		return 0
	}
	nanos = 100_000_000 * r.number(1, 9, "")
	for unit := 10_000_000; r.hasDigit(); unit /= 10 {
		nanos += unit * r.number(1, 9, "")
	}
	return nanos
}

// offset takes the zone, and returns how far it is ahead of UTC.
func (r *timeReader) offset() time.Duration {
	switch {
	case r.take("Z"):
		return 0
	case r.take("+"):
		return r.hoursAndMinutes()
	case r.take("-"):
		return -r.hoursAndMinutes()
	}
	r.failed = true
	return 0
}

func (r *timeReader) hoursAndMinutes() time.Duration {
	hours := r.number(2, 24, ":")
	minutes := r.number(2, 60, "")
	return time.Duration(60*hours+minutes) * time.Minute
}
