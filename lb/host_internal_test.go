package lb

import (
	"net/http"
	"net/url"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestCheckOfTheHostDoesNotAllocate(t *testing.T) {
	for _, host := range []string{"orders.test", "ORDERS.test:443", "", "login.test"} {
		req := &http.Request{URL: &url.URL{Host: host}}
		require.Zero(t, testing.AllocsPerRun(10, func() { isForService(req, "orders.test") }), host)
	}
}
