package ratelimit

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"
	"unicode"

	"github.com/parley-go/parley/internal/configtext"
)

// Set sets the limit from a text, and makes it a flag.Value:
//
//	limit := ratelimit.Per(100, time.Second)
//	flag.Var(&limit, "limit", "requests of each client, such as 100/s")
//
// It accepts texts such as "100/s", "5/min", "1000 per day", "20/10s" and "unlimited", in any
// letter case, and every result of String for a valid limit. The error matches ErrInvalid, and l
// is unchanged then.
func (l *Limit) Set(text string) error {
	limit, err := parseLimit(text)
	if err != nil {
		return fmt.Errorf("%w: limit %q: %w", ErrInvalid, text, err)
	}
	if err := limit.check("Limit"); err != nil {
		return err
	}
	*l = limit
	return nil
}

func parseLimit(text string) (Limit, error) {
	text = strings.ToLower(configtext.Trim(text))
	if text == "unlimited" {
		return Unlimited(), nil
	}
	events, period, ok := strings.Cut(text, "/")
	if !ok {
		events, period, ok = strings.Cut(text, "per")
	}
	if !ok {
		return Limit{}, errors.New(`must be a number of events and a period, such as "100/s" or "5 per 10m", or "unlimited"`)
	}
	n, err := strconv.Atoi(configtext.Trim(events))
	if err != nil || n < 1 {
		return Limit{}, fmt.Errorf(`the events must be a whole number from 1 to %d, as in "1000/s" or "1/2s"`, math.MaxInt)
	}
	period = configtext.Trim(period)
	if strings.IndexFunc(period, unicode.IsLetter) == 0 {
		period = "1" + period
	}
	d, err := configtext.ParseDuration(period)
	return Per(n, d), err
}

// A LimitText is a Limit in a configuration file. JSON, YAML and readers of environment variables
// fill it from the texts that [Limit.Set] accepts.
//
// Limit has no such methods itself, because a struct that embeds a Limit would inherit them, and
// its other fields would no longer be read.
type LimitText Limit

// Limit returns the limit that was read.
func (l LimitText) Limit() Limit { return Limit(l) }

// MarshalText returns the result of [Limit.String], and nothing for the zero value.
func (l LimitText) MarshalText() ([]byte, error) {
	if l == (LimitText{}) {
		return nil, nil
	}
	return []byte(l.Limit().String()), nil
}

// UnmarshalText reads a text as [Limit.Set] does. An empty text is the zero value. New refuses that
// value, but NewKeyed takes it for its default of 100 events a second.
func (l *LimitText) UnmarshalText(text []byte) error {
	if len(text) == 0 {
		*l = LimitText{}
		return nil
	}
	return (*Limit)(l).Set(string(text))
}

// UnmarshalJSON reads a string as UnmarshalText does, or an object such as
// {"Events":100,"Period":"1s"}.
//
// A Period that is a number means nanoseconds, as encoding/json writes it. Below 1 ms, it must be
// a multiple of 1,000, so that 60 or 3600 are not taken for nanoseconds.
func (l *LimitText) UnmarshalJSON(data []byte) error {
	if !bytes.HasPrefix(bytes.TrimSpace(data), []byte("{")) {
		return configtext.FromJSON(data, l.UnmarshalText)
	}
	object := struct {
		Events int
		Period jsonPeriod
	}{l.Events, jsonPeriod(l.Period)}
	strict := json.NewDecoder(bytes.NewReader(data))
	strict.DisallowUnknownFields()
	if err := strict.Decode(&object); err != nil {
		return fmt.Errorf("%w: Limit: %w", ErrInvalid, err)
	}
	*l = LimitText{object.Events, time.Duration(object.Period)}
	return nil
}

type jsonPeriod time.Duration

func (p *jsonPeriod) UnmarshalJSON(data []byte) error {
	d := time.Duration(*p)
	if json.Unmarshal(data, &d) != nil {
		return configtext.FromJSON(data, func(text []byte) error {
			d, err := configtext.ParseDuration(string(text))
			*p = jsonPeriod(d)
			return err
		})
	}
	if d > 0 && d < time.Millisecond && d%time.Microsecond != 0 {
		return fmt.Errorf(`the Period %d has no unit: write "%[1]ds" or "%[1]dns"`, int64(d))
	}
	*p = jsonPeriod(d)
	return nil
}
