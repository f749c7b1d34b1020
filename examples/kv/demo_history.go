package main

import (
	"bufio"
	"encoding/json"
	"io"
	"time"
)

// A call is one INCR or GET of the counter, as a client saw it. kv demo -history writes them
// for other checkers.
type call struct {
	Client   int           `json:"client"`
	Key      string        `json:"key"`
	Incr     bool          `json:"incr"`     // false for GET
	Answered bool          `json:"answered"` // if not, an INCR may take effect at any time after Begun, or never
	Number   int64         `json:"number"`   // the reply
	Begun    time.Duration `json:"begun"`    // since the clients started
	Ended    time.Duration `json:"ended"`
}

// writeHistory writes each call as one line of JSON.
func writeHistory(w io.Writer, calls []call) error {
	buffer := bufio.NewWriter(w)
	encoder := json.NewEncoder(buffer)
	for _, c := range calls {
		if err := encoder.Encode(c); err != nil {
			return err
		}
	}
	return buffer.Flush()
}
