package retry_test

import (
	"errors"
	"fmt"
	"log"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"

	"github.com/parley-go/parley/retry"
)

// The server applies a conditional write and loses its response, so it refuses the retry.
func ExampleErrConflict() {
	var changed atomic.Bool
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		if changed.CompareAndSwap(false, true) {
			panic(http.ErrAbortHandler)
		}
		w.WriteHeader(http.StatusPreconditionFailed)
	}))
	defer server.Close()
	client := &http.Client{Transport: retry.RoundTripper(retry.Policy{}, server.Client().Transport)}

	req, err := http.NewRequest(http.MethodPut, server.URL, strings.NewReader("42"))
	if err != nil {
		log.Fatal(err)
	}
	req.Header.Set("If-Match", `"41"`)
	resp, err := client.Do(req)
	if errors.Is(err, retry.ErrConflict) {
		fmt.Println("the write may have been applied, so read the data before you write again")
		return
	}
	if err != nil {
		log.Fatal(err)
	}
	defer resp.Body.Close()
	fmt.Println(resp.Status) // 412 means that the write was not applied
	// Output: the write may have been applied, so read the data before you write again
}
