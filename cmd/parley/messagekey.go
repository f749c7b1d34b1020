package main

import (
	"encoding/base64"
	"errors"
	"flag"
	"fmt"

	"github.com/parley-go/parley/internal/ops/adminapi"
)

// messageKeyFlags select dead letters by key. The name -key belongs to the client certificate.
const messageKeyFlags = "message-key message-key-base64 no-message-key"

const messageKeyAdvice = "With -message-key, the command applies only to the dead letters of that key."

// A messageKey is the result of messageKeyFlags.
type messageKey struct {
	key string
	set bool
}

func (k *messageKey) addFlags(f *flag.FlagSet) {
	f.Func("message-key", "only the messages with exactly this `key`", k.setText)
	f.Func("message-key-base64", "the same for a `key` in base64, as -json prints one that is not UTF-8", func(s string) error {
		key, err := base64.StdEncoding.DecodeString(s)
		if err != nil {
			return err
		}
		return k.setText(string(key))
	})
	f.BoolFunc("no-message-key", "only the messages without a key", func(s string) error {
		if s != "true" {
			return errors.New("it takes no value")
		}
		return k.setOnce("")
	})
}

func (k *messageKey) setText(key string) error {
	if key == "" { // as from an empty variable of a script
		return errors.New("it is empty; for the messages without a key, use -no-message-key")
	}
	return k.setOnce(key)
}

func (k *messageKey) setOnce(key string) error {
	if k.set {
		return errors.New("a command takes only one key")
	}
	k.key, k.set = key, true
	return nil
}

// narrow adds the key to a request, if there is one.
func (k *messageKey) narrow(request adminapi.QueueRequest) adminapi.DeadLetterRequest {
	narrowed := adminapi.DeadLetterRequest{QueueRequest: request}
	if k.set {
		narrowed.SetKey(k.key)
	}
	return narrowed
}

// suffix returns the words that follow "dead letters" in a sentence.
func (k *messageKey) suffix() string {
	switch {
	case !k.set:
		return ""
	case k.key == "":
		return " without a key"
	}
	return fmt.Sprintf(" with the key %q", k.key)
}
