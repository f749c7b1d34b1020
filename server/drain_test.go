package server_test

import (
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/admin"
)

// Otherwise "parley ready" takes a process that is about to stop for its successor.
func TestCloseDrainsTheAdminHandler(t *testing.T) {
	t.Parallel()
	s := startAlone(t)
	page, err := admin.New(admin.Config{})
	require.NoError(t, err)
	status, _ := get(s.Serve("127.0.0.1:0", page), "/v1/readyz")
	require.Equal(t, http.StatusOK, status)

	require.NoError(t, s.Close())
	answer := httptest.NewRecorder()
	page.ServeHTTP(answer, httptest.NewRequest(http.MethodGet, "/v1/readyz", nil))
	require.Contains(t, answer.Body.String(), "the server is stopping")
}
