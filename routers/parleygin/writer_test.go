package parleygin_test

import (
	"bytes"
	"net/http"
	"net/http/httptest"
	"strconv"
	"testing"
	"time"

	"github.com/gin-gonic/gin"
	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/routers/parleygin"
)

// A bufferingWriter holds the body back. Its size begins at 0, as in gin-contrib/timeout.
type bufferingWriter struct {
	gin.ResponseWriter
	body   bytes.Buffer
	writes int
}

func (w *bufferingWriter) Size() int { return w.body.Len() }

func (w *bufferingWriter) Write(p []byte) (int, error) {
	w.writes++
	return w.body.Write(p)
}

// buffer changes the header after the handlers have written the body.
func buffer(c *gin.Context) {
	w := &bufferingWriter{ResponseWriter: c.Writer}
	c.Writer = w
	c.Next()
	c.Writer = w.ResponseWriter
	c.Header("Writes", strconv.Itoa(w.writes))
	_, _ = w.body.WriteTo(c.Writer)
}

func decline(c *gin.Context) { c.String(402, "declined") }

func TestResponseSurvivesAnOuterBuffer(t *testing.T) {
	for name, handler := range map[string]gin.HandlerFunc{
		"body":   decline,
		"status": func(c *gin.Context) { c.Status(202) },
		"abort":  func(c *gin.Context) { c.AbortWithStatus(403) },
		"body after a final header": func(c *gin.Context) {
			c.Header("Content-Type", "text/plain")
			c.AbortWithStatus(400)
			decline(c)
		},
	} {
		t.Run(name, func(t *testing.T) {
			want := post(t.Context(), route(buffer, handler))
			got := post(t.Context(), route(buffer, deduplicate(t), deduplicate(t), handler))
			require.Equal(t, want.Code, got.Code)
			require.Equal(t, want.Result().Header, got.Result().Header)
			require.Equal(t, want.Body.String(), got.Body.String())
		})
	}
}

func TestHandlerSeesWhatAnOuterHandlerHasWritten(t *testing.T) {
	size := 0
	post(t.Context(), route(decline, deduplicate(t), func(c *gin.Context) { size = c.Writer.Size() }))
	require.Equal(t, len("declined"), size)
}

func TestResponseIsWrittenIfTheMiddlewareDropsItsBody(t *testing.T) {
	notModified := parleygin.Wrap(func(next http.Handler) http.Handler {
		return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			next.ServeHTTP(httptest.NewRecorder(), r)
			w.WriteHeader(304)
		})
	})
	outer := func(c *gin.Context) {
		c.Next()
		require.True(t, c.Writer.Written())
	}
	require.Equal(t, 304, post(t.Context(), route(outer, notModified, decline)).Code)
}

type deadlineWriter struct{ http.ResponseWriter }

func (deadlineWriter) SetWriteDeadline(time.Time) error { return nil }

func TestResponseControllerReachesTheServer(t *testing.T) {
	err := http.ErrAbortHandler
	router := route(deduplicate(t), func(c *gin.Context) {
		err = http.NewResponseController(c.Writer).SetWriteDeadline(time.Time{})
	})
	post(t.Context(), http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		router.ServeHTTP(deadlineWriter{w}, r)
	}))
	require.NoError(t, err)
}
