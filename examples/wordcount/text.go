package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"regexp"
	"strings"
	"unicode"

	"golang.org/x/text/cases"
	"golang.org/x/text/encoding"
	"golang.org/x/text/encoding/htmlindex"
	textunicode "golang.org/x/text/encoding/unicode"
	"golang.org/x/text/language"
	"golang.org/x/text/transform"
	"golang.org/x/text/unicode/norm"

	"github.com/parley-go/parley/examples/internal/cli"
)

// readFiles returns the text of all files, in UTF-8.
func readFiles(ctx context.Context, files []string, encodingName string) (string, error) {
	fallback, err := htmlindex.Get(encodingName)
	if err != nil {
		return "", cli.Usagef("-encoding is %q, it must be a name such as utf-8, utf-16le, windows-1252 or shift_jis", encodingName)
	}
	var all strings.Builder
	for _, file := range files {
		content, err := readFile(ctx, file)
		if err != nil {
			return "", err
		}
		text, err := decode(content, fallback)
		if err != nil {
			return "", fmt.Errorf("%s: %w", file, err)
		}
		all.WriteString(text + "\n")
	}
	return all.String(), nil
}

// readFile is like os.ReadFile, but reads the standard input for "-", and returns after Ctrl-C.
func readFile(ctx context.Context, file string) ([]byte, error) {
	var content []byte
	done := make(chan error, 1)
	go func() {
		var err error
		if file == "-" {
			content, err = io.ReadAll(os.Stdin)
		} else {
			content, err = os.ReadFile(file)
		}
		done <- err
	}()
	select {
	case err := <-done:
		return content, err
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
}

var errEncoding = errors.New("is not text in the expected encoding: save the file as UTF-8, or name its encoding, as in -encoding windows-1252 or -encoding utf-16le")

// decode uses the encoding that a byte order mark names, or else fallback. It refuses bytes that
// are not text in that encoding, because they would silently split words.
func decode(content []byte, fallback encoding.Encoding) (string, error) {
	text, _, err := transform.String(textunicode.BOMOverride(fallback.NewDecoder()), string(content))
	if err != nil {
		return "", err
	}
	if i := strings.IndexAny(text, "\x00\uFFFD"); i >= 0 { // a decoder replaces what it cannot read by U+FFFD
		return "", fmt.Errorf("line %d %w", 1+strings.Count(text[:i], "\n"), errEncoding)
	}
	return text, nil
}

// joiners are part of a word if they stand between its letters: the apostrophe, and the invisible
// characters that control how Persian and Indic letters are joined.
const joiners = "'\u200c\u200d"

// colorCode matches what sets the color of a terminal, as in a saved log. It ends with a letter.
var colorCode = regexp.MustCompile("\x1b\\[[0-9;]*[A-Za-z]")

// count returns how often each word occurs, in lower case. A word is a run of letters with their
// accents and vowel signs. So in a script without spaces, such as Chinese, a phrase is one word.
func count(text string) map[string]int {
	text = colorCode.ReplaceAllString(text, "")
	text = strings.NewReplacer("’", "'", "\u00ad", "").Replace(text) // U+00AD is a soft hyphen
	text = norm.NFC.String(cases.Lower(language.Und).String(text))
	counts := map[string]int{}
	for word := range strings.FieldsFuncSeq(text, separatesWords) {
		word = strings.TrimLeftFunc(word, func(r rune) bool { return !unicode.IsLetter(r) })
		if word = strings.TrimRight(word, joiners); word != "" {
			counts[word]++
		}
	}
	return counts
}

func separatesWords(r rune) bool {
	return !unicode.IsLetter(r) && !unicode.IsMark(r) && !strings.ContainsRune(joiners, r)
}
