//go:build !unix

package pgserver

import (
	"os"
	"syscall"
)

// makeServerDirectory returns a temporary directory of the current user.
func makeServerDirectory() (dir string, owner *syscall.SysProcAttr, err error) {
	dir, err = os.MkdirTemp("", "parley-postgres")
	return dir, nil, err
}
