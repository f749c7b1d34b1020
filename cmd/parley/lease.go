package main

import (
	"context"
	"fmt"
	"net/url"
	"slices"
	"strings"

	"github.com/parley-go/parley/internal/ops/adminapi"
)

func (a *app) getLeases(ctx context.Context, prefix string) (adminapi.Leases, error) {
	return get[adminapi.Leases](ctx, a.client, adminapi.PathLeases+"?"+url.Values{"part": {a.part}, "prefix": {prefix}}.Encode())
}

func (a *app) listLeases(ctx context.Context, args []string) error {
	leases, err := a.getLeases(ctx, strings.Join(args, ""))
	if err != nil {
		return err
	}
	if a.json {
		return printJSON(a, leases)
	}
	return a.printTables((&adminapi.Status{Leases: []adminapi.Leases{leases}}).Tables()...)
}

// revoke takes the name as it is, because the name of a lease may have spaces.
func (a *app) revoke(ctx context.Context, args []string) error {
	leases, err := a.getLeases(ctx, args[0])
	if err != nil {
		return err
	}
	i := slices.IndexFunc(leases.Held, func(l adminapi.Lease) bool { return l.Name == args[0] })
	if i < 0 {
		return fmt.Errorf("nobody holds %q: see parley lease list", args[0])
	}
	l := leases.Held[i]
	if err := a.confirm(ctx, fmt.Sprintf("This takes %s from %s, and cancels the work that runs under it.", adminapi.Name(l.Name), adminapi.Name(l.Node))); err != nil {
		return err
	}
	return change(ctx, a, adminapi.PathRevoke, adminapi.RevokeRequest{Part: leases.Name, Name: l.Name, Token: l.Token})
}
