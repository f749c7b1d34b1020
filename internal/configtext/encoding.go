package configtext

import (
	"strings"
	"unicode/utf8"
)

// IsUTF8 reports whether a text is valid UTF-8 without the zero bytes that ASCII has in UTF-16.
func IsUTF8(text string) bool { return utf8.ValidString(text) && !strings.Contains(text, "\x00") }

// CleanPEM returns PEM text as editors and shells save it, in the form that package pem reads. It
// removes byte order marks, also in the middle of joined files, and the zero bytes of UTF-16. It
// also converts line ends, and separates files that were joined without one.
func CleanPEM(text []byte) []byte {
	clean := strings.NewReplacer("\xef\xbb\xbf", "", "\xff\xfe", "", "\xfe\xff", "", "\x00", "").Replace(string(text))
	return []byte(strings.NewReplacer("\r\n", "\n", "\r", "\n", "----------BEGIN", "-----\n-----BEGIN").Replace(clean))
}
