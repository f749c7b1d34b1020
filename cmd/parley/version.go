package main

import (
	"context"
	"fmt"
	"runtime"

	"github.com/parley-go/parley/internal/release"
)

type versionResult struct {
	Version string `json:"version"`
	Go      string `json:"go"`
}

func (a *app) version(context.Context, []string) error {
	v := versionResult{release.Version(), runtime.Version()}
	if a.json {
		return printJSON(a, v)
	}
	_, err := fmt.Fprintf(a.stdout, "parley %s, built with %s\n", v.Version, v.Go)
	return err
}
