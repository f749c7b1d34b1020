package retry

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
)

// A record is what a Store has for a key: a claim while the handler runs, and then the
// response. It is stored as a line of JSON, followed by the body of the response.
type record struct {
	// Version is missing in version 1, which has no Form, Client or Session. Servers that write
	// version 1 ignore these four fields, so they can read version 2.
	Version int
	fingerprint
	Claim string `json:",omitempty"` // a random text; "" if this is a response
	response
}

const recordVersion = 2

var (
	errMalformedRecord = errors.New("the store returned a malformed record")
	errNewerRecord     = errors.New("upgrade this server")
)

// asksFor reports whether the response asks the client to change its request, and the later
// request is changed in that way.
func (r *record) asksFor(later fingerprint) bool {
	return r.isRedirect() && !r.sameRequest(later) || r.Status == http.StatusUnauthorized && !r.belongsTo(later)
}

func (r *record) encode() []byte {
	r.Version = recordVersion
	header, _ := json.Marshal(r) // cannot fail for these types
	return append(append(header, '\n'), r.body...)
}

func decodeRecord(data []byte) (*record, error) {
	header, body, ok := bytes.Cut(data, []byte("\n"))
	r := &record{response: response{body: body}}
	err := json.Unmarshal(header, r)
	if r.Version > recordVersion {
		return nil, fmt.Errorf("the record has version %d, the newest known one is %d: %w", r.Version, recordVersion, errNewerRecord)
	}
	needsStatus := r.Claim == "" && !r.Incomplete
	if !ok || err != nil || needsStatus && (r.Status < 100 || r.Status > 999) {
		return nil, errMalformedRecord
	}
	return r, nil
}
