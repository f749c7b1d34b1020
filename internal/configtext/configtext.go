// Package configtext reads settings as people type them in flags and configuration files.
//
// Its errors say what is wrong and what is allowed. The caller adds its ErrInvalid and the field.
package configtext

import (
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"
)

func isSpace(r rune) bool { return unicode.IsSpace(r) || r == '\uFEFF' }

// Trim removes white space and byte order marks from both ends of a text.
func Trim(text string) string { return strings.TrimFunc(text, isSpace) }

// Equal reports whether two names are equal, apart from letter case, white space, "-" and "_".
func Equal(a, b string) bool { return fold(a) == fold(b) }

func fold(name string) string {
	return strings.Map(func(r rune) rune {
		if isSpace(r) || r == '-' || r == '_' {
			return -1
		}
		return unicode.ToLower(r)
	}, name)
}

// Choose returns the choice whose String is name.
func Choose[T fmt.Stringer](name string, choices ...T) (chosen T, err error) {
	var names []string
	for _, choice := range choices {
		if Equal(name, choice.String()) {
			return choice, nil
		}
		names = append(names, choice.String())
	}
	return chosen, fmt.Errorf("must be %s", oneOf(names))
}

func oneOf(names []string) string {
	if last := len(names) - 1; last > 0 {
		return strings.Join(names[:last], ", ") + " or " + names[last]
	}
	return names[0]
}

// Enum sets e to the value from 0 to last that has this text as its name or number.
func Enum[E interface {
	~uint8
	fmt.Stringer
}](e *E, last E, text string) error {
	var values []E
	for value := range last + 1 {
		if Trim(text) == strconv.Itoa(int(value)) {
			*e = value
			return nil
		}
		values = append(values, value)
	}
	value, err := Choose(text, values...)
	if err == nil {
		*e = value
	}
	return err
}

// FromJSON passes the content of a JSON string, or any other value as it is written, to
// unmarshalText. It does nothing for null.
func FromJSON(data []byte, unmarshalText func([]byte) error) error {
	var text *string
	if json.Unmarshal(data, &text) != nil {
		return unmarshalText(data)
	}
	if text == nil {
		return nil
	}
	return unmarshalText([]byte(*text))
}

// A Setting is a value that a text can set with "name=value".
type Setting struct {
	name string
	set  func(value string) error
}

// Func returns a setting whose value set reads.
func Func(name string, set func(value string) error) Setting { return Setting{name, set} }

// Duration returns a setting for a duration with a unit.
func Duration(name string, d *time.Duration) Setting {
	return Setting{name, func(value string) (err error) {
		*d, err = ParseDuration(value)
		return err
	}}
}

// Number returns a setting for a decimal number.
func Number(name string, x *float64) Setting {
	return Setting{name, func(value string) (err error) {
		if *x, err = strconv.ParseFloat(value, 64); err != nil {
			return fmt.Errorf("%q is not a number such as 1.5", value)
		}
		return nil
	}}
}

// Split splits a text such as "exponential initial=1s, max=5s" into the words before the first
// setting, and the settings. Commas, colons and parentheses count as white space.
func Split(text string) (head string, settings []string) {
	words := strings.FieldsFunc(strings.ReplaceAll(text, "=", " = "), func(r rune) bool {
		return isSpace(r) || strings.ContainsRune(",:()", r)
	})
	first := len(words)
	if i := slices.Index(words, "="); i >= 0 {
		first = max(i-1, 0)
	}
	for rest := words[first:]; len(rest) > 0; {
		end := len(rest) // a value can have several words, as in "5 s"
		if i := slices.Index(rest[min(2, end):], "="); i >= 0 {
			end = max(i+1, 2)
		}
		settings, rest = append(settings, strings.Join(rest[:end], " ")), rest[end:]
	}
	return strings.Join(words[:first], " "), settings
}

// Apply applies the settings that Split has returned.
func Apply(settings []string, known ...Setting) error {
	var names []string
	for _, k := range known {
		names = append(names, k.name)
	}
	seen := make([]bool, len(known))
	for _, setting := range settings {
		name, value, _ := strings.Cut(setting, "=")
		i := slices.IndexFunc(names, func(known string) bool { return Equal(name, known) })
		switch {
		case len(known) == 0:
			return fmt.Errorf("unknown setting %q: this kind has no settings", Trim(name))
		case i < 0:
			return fmt.Errorf("unknown setting %q: must be %s", Trim(name), oneOf(names))
		case seen[i]:
			return fmt.Errorf("%s is set twice", names[i])
		}
		seen[i] = true
		if err := known[i].set(Trim(value)); err != nil {
			return fmt.Errorf("%s: %w", names[i], err)
		}
	}
	return nil
}
