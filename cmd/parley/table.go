package main

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"math"
	"strings"

	"github.com/parley-go/parley/internal/ops/adminapi"
)

// These commands take names and keys as they are, because both may have spaces.

// shownValue is how many characters of a value a list or a question has.
const shownValue = 60

func keyOf(r adminapi.StoredRow) string   { return r.Key + string(r.KeyBase64) }
func valueOf(r adminapi.StoredRow) string { return r.Value + string(r.ValueBase64) }

// withEscapedLines keeps a line break from being printed as "; ", as that of a message is.
func withEscapedLines(value string) string { return strings.ReplaceAll(value, "\n", `\n`) }

func beginningOf(r adminapi.StoredRow) string {
	return withEscapedLines(adminapi.Shorten(valueOf(r), shownValue))
}

// rowsRequest returns the request for the arguments TABLE [PREFIX].
func (a *app) rowsRequest(args []string) (adminapi.RowsRequest, error) {
	request := adminapi.RowsRequest{Part: a.part, Table: args[0], Limit: int(min(a.limit, math.MaxInt32))}
	if len(args) > 1 {
		request.Prefix = args[1]
	}
	if err := request.Check(); err != nil {
		return request, usageError(err.Error())
	}
	return request, nil
}

func (a *app) listTables(ctx context.Context) error {
	db, err := post[adminapi.DB](ctx, a.client, adminapi.PathTables, adminapi.DBRequest{Part: a.part}, exitUnreachable)
	if err != nil {
		return err
	}
	if a.json {
		return printJSON(a, db)
	}
	return a.printTables((&adminapi.Status{DBs: []adminapi.DB{db}}).Tables()...)
}

func (a *app) listRows(ctx context.Context, args []string) error {
	if len(args) == 0 {
		return a.listTables(ctx)
	}
	request, err := a.rowsRequest(args)
	if err != nil {
		return err
	}
	list, err := post[adminapi.StoredRows](ctx, a.client, adminapi.PathRows, request, exitUnreachable)
	if err != nil {
		return err
	}
	if a.json {
		return printJSON(a, list)
	}
	t := adminapi.NewTable("Table", request.Table, "Key", "#Size", "Value")
	if t.Summary = adminapi.Count(len(list.Rows), "row") + "."; list.More {
		t.Summary += " There are more: use a prefix, -limit, or parley table export."
	}
	for _, r := range list.Rows {
		t.AddTexts(cmp.Or(adminapi.Name(keyOf(r)), `""`), adminapi.Bytes(len(valueOf(r))), beginningOf(r))
	}
	return a.printTables(t)
}

// fetchRow returns the row of the arguments TABLE KEY, and the request that names it.
func (a *app) fetchRow(ctx context.Context, args []string) (row adminapi.StoredRow, request adminapi.RowRequest, err error) {
	request = adminapi.RowRequest{Part: a.part, Table: args[0]}
	request.SetKey(args[1])
	row, err = post[adminapi.StoredRow](ctx, a.client, adminapi.PathRow, request, exitUnreachable)
	return row, request, err
}

func (a *app) getRow(ctx context.Context, args []string) error {
	row, _, err := a.fetchRow(ctx, args)
	if err != nil {
		return err
	}
	if a.json {
		return printJSON(a, row)
	}
	if !a.onTerminal {
		_, err := io.WriteString(a.stdout, valueOf(row))
		return err
	}
	return a.printResult(withEscapedLines(valueOf(row)))
}

func (a *app) exportRows(ctx context.Context, args []string) error {
	request, err := a.rowsRequest(args[:1])
	if err != nil {
		return err
	}
	if args[1] == "-" {
		a.stdout = a.jsonOutput()
	}
	return save(ctx, a, args[1], download[adminapi.RowsRequest]{"export", adminapi.PathExportRows, request})
}

func (a *app) deleteRow(ctx context.Context, args []string) error {
	row, request, err := a.fetchRow(ctx, args)
	if err != nil {
		return err
	}
	if err := a.confirm(ctx, fmt.Sprintf("This deletes %q from %s, with its value of %s: %s",
		keyOf(row), adminapi.Name(request.Table), adminapi.Bytes(len(valueOf(row))), beginningOf(row))); err != nil {
		return err
	}
	request.Revision = row.Revision
	return change(ctx, a, adminapi.PathDeleteRow, request)
}
