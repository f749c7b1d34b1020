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

// UnmarshalText is Set, for YAML and environment variables.
func (l *Limit) UnmarshalText(text []byte) error { return l.Set(string(text)) }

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

// UnmarshalJSON reads a string as Set does, or an object such as {"Events":100,"Period":"1s"}.
//
// A Period that is a number means nanoseconds, as encoding/json writes it. Below 1 ms, it must be
// a multiple of 1,000, so that 60 or 3600 are not taken for nanoseconds.
//
// A struct that embeds a Limit inherits this method, which refuses the struct's other fields. Give
// the Limit a field name there.
func (l *Limit) UnmarshalJSON(data []byte) error {
	if !bytes.HasPrefix(bytes.TrimSpace(data), []byte("{")) {
		return configtext.FromJSON(data, l.UnmarshalText)
	}
	object := struct {
		Events int
		Period jsonPeriod
	}{l.Events, jsonPeriod(l.Period)}
	if err := json.Unmarshal(data, &object); err != nil {
		return fmt.Errorf("%w: Limit: %w", ErrInvalid, err)
	}
	strict := json.NewDecoder(bytes.NewReader(data))
	strict.DisallowUnknownFields()
	if err := strict.Decode(&object); err != nil {
		return fmt.Errorf("%w: Limit: %w: it has Events and Period, and needs a field name in a struct with other fields", ErrInvalid, err)
	}
	*l = Per(object.Events, time.Duration(object.Period))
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
