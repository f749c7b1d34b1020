package main

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"

	"github.com/parley-go/parley/internal/ops/adminapi"
)

func (a *app) exportKeys(ctx context.Context, args []string) error {
	return save(ctx, a, args[0], download[adminapi.ExportRequest]{"export", adminapi.PathExport, adminapi.ExportRequest{Part: a.part}})
}

func (a *app) importKeys(ctx context.Context, args []string) error {
	if err := a.client.needOneNode(); err != nil {
		return err
	}
	file, err := os.Open(args[0])
	if err != nil {
		return err
	}
	defer file.Close()
	if info, err := file.Stat(); err == nil && info.IsDir() {
		return usageError(args[0] + " is a directory: name a file from parley export")
	}
	part, err := a.confirmImport(ctx, args[0])
	if err != nil {
		return err
	}
	result, err := a.upload(ctx, part, file)
	if err != nil {
		return err
	}
	return a.printResult(result.Message)
}

// confirmImport names the members, so that the operator notices the address of the wrong cluster. It
// returns the name of the part.
func (a *app) confirmImport(ctx context.Context, file string) (part string, err error) {
	status, err := get[adminapi.Status](ctx, a.client, adminapi.PathStatus)
	if err != nil {
		return "", err
	}
	var parts []adminapi.Part
	for _, q := range status.Quorum {
		parts = append(parts, adminapi.Part{Name: q.Name, Kind: adminapi.KindQuorum})
	}
	i, err := adminapi.SelectOne(parts, a.part, adminapi.KindQuorum)
	if err != nil {
		return "", usageError(err.Error())
	}
	var members []string
	for _, m := range status.Quorum[i].Members {
		members = append(members, m.Name)
	}
	return parts[i].Name, a.confirm(ctx, fmt.Sprintf("This writes the keys of %s to %s on %s, and replaces the values that they have there.",
		file, adminapi.Name(parts[i].Name), adminapi.Names(members)))
}

func (a *app) upload(ctx context.Context, part string, r io.Reader) (adminapi.Result, error) {
	timeout := cmp.Or(a.timeout, backupTimeout)
	ctx, cancel := context.WithTimeout(ctx, timeout+answerTime)
	defer cancel()
	var sent byteCounter
	defer a.showProgress(ctx, func(context.Context) string { return "sent " + adminapi.Bytes(sent.Load()) })()
	path := withTimeout(adminapi.PathImport, timeout) + "&part=" + url.QueryEscape(part)
	// With Expect, the node can refuse the request before the file is on its way.
	header := http.Header{"Content-Type": {adminapi.Binary}, "Expect": {"100-continue"}}
	response, err := a.client.do(ctx, http.MethodPost, path, header, io.TeeReader(r, &sent), exitUncertain)
	if err != nil {
		return adminapi.Result{}, err
	}
	defer response.Body.Close()
	return decode[adminapi.Result](response, exitUncertain)
}
