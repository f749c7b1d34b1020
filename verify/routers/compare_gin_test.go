package routers

import (
	"bytes"
	"fmt"
	"hash/crc32"
	"io"
	"log/slog"
	"net/http"
	"testing"
	"time"

	brotli "github.com/anargu/gin-brotli"
	cache "github.com/chenyahui/gin-cache"
	"github.com/chenyahui/gin-cache/persist"
	"github.com/gin-contrib/cors"
	"github.com/gin-contrib/gzip"
	"github.com/gin-contrib/requestid"
	"github.com/gin-contrib/sessions"
	"github.com/gin-contrib/sessions/cookie"
	gintimeout "github.com/gin-contrib/timeout"
	"github.com/gin-gonic/gin"
	sloggin "github.com/samber/slog-gin"

	"github.com/parley-go/parley/routers/parleygin"
)

func TestWrapChangesNothingInGin(t *testing.T) {
	type m = gin.HandlerFunc
	comparison[m, m]{
		wrap:  parleygin.Wrap,
		build: buildLoggedGin,
		neighbours: map[string]func() m{
			"cors":       cors.Default,
			"request-id": func() m { return requestid.New() },
			"sessions":   func() m { return sessions.Sessions("session", cookie.NewStore([]byte("key"))) },
			"timeout":    ginTimeout,
			"gzip":       func() m { return gzip.Gzip(gzip.BestSpeed) },
			"gzip-min":   func() m { return gzip.Gzip(gzip.BestSpeed, gzip.WithMinLength(1024)) },
			"brotli":     func() m { return brotli.Brotli(brotli.DefaultCompression) },
			"cache":      func() m { return ginCache(t) },
			"body-log": func() m {
				return sloggin.NewWithConfig(slog.New(slog.DiscardHandler), sloggin.Config{WithResponseBody: true})
			},
			"etag":   func() m { return ginETag },
			"errors": func() m { return ginErrors },
		},
		handlers: map[string]m{
			"no-route":    nil,
			"nothing":     func(*gin.Context) {},
			"status":      func(c *gin.Context) { c.Status(202) },
			"empty":       func(c *gin.Context) { c.String(200, "") },
			"204":         func(c *gin.Context) { c.JSON(204, nil) },
			"304":         func(c *gin.Context) { c.Status(304) },
			"short":       func(c *gin.Context) { c.JSON(201, "paid") },
			"long":        func(c *gin.Context) { c.String(200, longText) },
			"failure":     func(c *gin.Context) { c.AbortWithStatusJSON(402, "declined") },
			"abort":       func(c *gin.Context) { c.AbortWithStatus(403) },
			"error":       func(c *gin.Context) { _ = c.Error(io.EOF) },
			"abort-error": func(c *gin.Context) { _ = c.AbortWithError(400, io.EOF) },
			"abort-body": func(c *gin.Context) { // as after c.Bind
				c.AbortWithStatus(400)
				c.JSON(422, "invalid")
			},
			"redirect": func(c *gin.Context) { c.Redirect(303, "/y") },
			"panic":    func(*gin.Context) { panic("bug") },
			"file":     gin.WrapF(serveFile),
			"events":   gin.WrapF(serveEvents),
			"log-in":   ginLogIn,
		},
	}.run(t)
}

func buildLoggedGin(logged *string, layers []gin.HandlerFunc, handler gin.HandlerFunc) http.Handler {
	router := gin.New()
	router.Use(func(c *gin.Context) {
		c.Next()
		*logged = fmt.Sprint(c.Writer.Status(), c.Writer.Size(), c.Writer.Written(), c.IsAborted(), len(c.Errors))
	}, gin.RecoveryWithWriter(nil))
	router.Use(layers...)
	if handler != nil {
		router.Any("/x", handler)
	}
	return router
}

func ginTimeout() gin.HandlerFunc { return gintimeout.New(gintimeout.WithTimeout(timeLimit)) }

func ginCache(t *testing.T) gin.HandlerFunc {
	store := persist.NewMemoryStore(time.Hour)
	t.Cleanup(func() { _ = store.Cache.Close() })
	return cache.CacheByRequestURI(store, time.Hour)
}

func ginLogIn(c *gin.Context) {
	if _, ok := c.Get(sessions.DefaultKey); ok {
		sessions.Default(c).Set("user", 1)
		_ = sessions.Default(c).Save()
	}
	c.String(200, "welcome")
}

func ginErrors(c *gin.Context) {
	c.Next()
	if len(c.Errors) > 0 && !c.Writer.Written() {
		c.JSON(422, c.Errors.Errors())
	}
}

// ginETag is the usual home-made buffer: it replaces only the methods for the body.
func ginETag(c *gin.Context) {
	w := &ginBuffer{ResponseWriter: c.Writer}
	c.Writer = w
	c.Next()
	c.Writer = w.ResponseWriter
	if w.body.Len() > 0 {
		c.Header("ETag", fmt.Sprintf(`"%x"`, crc32.ChecksumIEEE(w.body.Bytes())))
		_, _ = w.body.WriteTo(c.Writer)
	}
}

type ginBuffer struct {
	gin.ResponseWriter
	body bytes.Buffer
}

func (w *ginBuffer) Write(p []byte) (int, error)       { return w.body.Write(p) }
func (w *ginBuffer) WriteString(s string) (int, error) { return w.body.WriteString(s) }
