package callerror

import (
	"errors"
	"strings"
)

// RedactRedis returns the error of a Redis client for a log, without the parts that can contain a
// password. A server repeats the arguments of a command that it does not know, even those of AUTH. A
// failed dial repeats the address, which may be a whole URL by mistake.
func RedactRedis(err error) error {
	text, _, _ := strings.Cut(err.Error(), ", with args beginning with")
	words := strings.Split(text, " ")
	for i, word := range words {
		if at := strings.LastIndex(word, "@"); at > 0 {
			words[i] = "xxxxx" + word[at:]
		}
	}
	text = strings.Join(words, " ")
	if text == err.Error() {
		return err
	}
	return errors.New(text)
}
