package retry

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"unicode"

	"github.com/parley-go/parley/internal/configtext"
)

// A BackoffText is a back-off that is read from a flag, JSON or YAML, for Policy.BackoffText. The
// zero value and the empty text mean that it is not set. Other texts look like these, in any
// letter case:
//
//	exponential
//	exponential initial=50ms max=5s factor=3 jitter=equal
//	constant 1s
//
// The settings of "exponential" are the fields of [Exponential], with the same defaults.
type BackoffText struct {
	text    string
	backoff Backoff // nil if text is empty
}

// String returns the text that was read.
func (b BackoffText) String() string { return b.text }

// MarshalText returns the same text as String.
func (b BackoffText) MarshalText() ([]byte, error) { return []byte(b.text), nil }

// UnmarshalText is Set, for environment variables and other decoders of text.
func (b *BackoffText) UnmarshalText(text []byte) error { return b.Set(string(text)) }

// UnmarshalJSON reads a string as Set does, or the object that encoding/json writes for an
// [Exponential].
func (b *BackoffText) UnmarshalJSON(data []byte) error {
	if !bytes.HasPrefix(bytes.TrimSpace(data), []byte("{")) {
		return configtext.FromJSON(data, b.UnmarshalText)
	}
	var e Exponential
	strict := json.NewDecoder(bytes.NewReader(data))
	strict.DisallowUnknownFields()
	if err := strict.Decode(&e); err != nil {
		return fmt.Errorf("%w: back-off: %w: %w", ErrInvalid, err, errBackoffForm)
	}
	return b.Set(fmt.Sprintf("exponential initial=%v max=%v factor=%v jitter=%v", e.Initial, e.Max, e.Factor, e.Jitter))
}

// UnmarshalYAML reads a string as Set does. It refuses a mapping, which a decoder of YAML would
// otherwise ignore.
func (b *BackoffText) UnmarshalYAML(unmarshal func(any) error) error {
	var text string
	if err := unmarshal(&text); err != nil {
		return fmt.Errorf("%w: back-off: %w: %w", ErrInvalid, err, errBackoffForm)
	}
	return b.Set(text)
}

// Set reads a text, and makes BackoffText a flag.Value. The error matches ErrInvalid, and b is
// unchanged then.
func (b *BackoffText) Set(text string) error {
	if text = configtext.Trim(text); text == "" {
		*b = BackoffText{}
		return nil
	}
	backoff, err := parseBackoff(text)
	if err != nil {
		return fmt.Errorf("%w: back-off %q: %w", ErrInvalid, text, err)
	}
	if err := (&Policy{Backoff: backoff}).Check(); err != nil {
		return err
	}
	*b = BackoffText{text, backoff}
	return nil
}

var errBackoffForm = errors.New(`must be a text like "exponential", "exponential initial=50ms max=5s factor=2 jitter=full" or "constant 1s"`)

func parseBackoff(text string) (Backoff, error) {
	head, settings := configtext.Split(text)
	wait := strings.TrimLeftFunc(head, unicode.IsLetter)
	switch kind := strings.TrimSuffix(head, wait); {
	case configtext.Equal(kind, "exponential") && wait == "":
		var e Exponential
		err := configtext.Apply(settings,
			configtext.Duration("initial", &e.Initial), configtext.Duration("max", &e.Max), configtext.Number("factor", &e.Factor),
			configtext.Func("jitter", func(value string) error { return configtext.Enum(&e.Jitter, NoJitter, value) }))
		return e, err
	case configtext.Equal(kind, "constant") && wait != "" && len(settings) == 0:
		d, err := configtext.ParseDuration(configtext.Trim(wait))
		return Constant(d), err
	}
	return nil, errBackoffForm
}
