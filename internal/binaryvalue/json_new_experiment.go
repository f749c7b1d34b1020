//go:build goexperiment.jsonv2 && !go1.27

package binaryvalue

// Before Go 1.27, these names exist only with GOEXPERIMENT=jsonv2.

import "encoding/json/v2"

type (
	marshalerTo     = json.MarshalerTo
	unmarshalerFrom = json.UnmarshalerFrom
)
