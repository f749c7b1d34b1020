//go:build at_474f0b2

package behaviour

import (
	"net/http"

	"github.com/parley-go/parley/retry"
)

func deduplicateInMemory(scope func(*http.Request) string) retry.DeduplicateConfig {
	return retry.DeduplicateConfig{Scope: scope}
}
