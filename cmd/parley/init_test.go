package main

import (
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/internal/disk"
	"github.com/parley-go/parley/internal/firststart"
)

func TestInit(t *testing.T) {
	for _, test := range []struct {
		name   string
		answer firststart.Answer // empty if no server runs
		status int
		want   string
	}{
		{"accepted", firststart.Accepted, exitOK, "The new cluster starts"},
		{"refused", firststart.HasData, exitFailed, "has data already"},
		{"no server", "", exitFailed, "start the node first"},
	} {
		t.Run(test.name, func(t *testing.T) {
			dir := t.TempDir()
			require.NoError(t, os.Mkdir(filepath.Join(dir, "state"), 0o700))
			synctest.Test(t, func(t *testing.T) {
				if test.answer != "" {
					time.AfterFunc(time.Second, func() { assert.NoError(t, firststart.Reply(disk.OS{}, dir, test.answer)) })
				}
				shell{t: t}.run(test.status, test.want, "init", dir)
			})
		})
	}
}
