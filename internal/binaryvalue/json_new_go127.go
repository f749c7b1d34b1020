//go:build goexperiment.jsonv2 && go1.27

package binaryvalue

// go vet accepts these names only in a file that requires Go 1.27.

import "encoding/json/v2"

type (
	marshalerTo     = json.MarshalerTo
	unmarshalerFrom = json.UnmarshalerFrom
)
