package recovery

import (
	"context"
	"net/http"

	"github.com/parley-go/parley/admin"
	"github.com/parley-go/parley/internal/ops/adminapi"
)

// adminLeases lists the leases through the handler of the status page.
func adminLeases(n *node) call {
	page := must(admin.New(admin.Config{Node: n.name, Logger: quiet}, admin.Leases("locks", connectLeases(n))))
	return func(ctx context.Context, _ int) error {
		return serveOK(page, must(http.NewRequestWithContext(ctx, http.MethodGet, "/"+adminapi.PathLeases+"?part=locks", nil)))
	}
}
