//go:build unix

package pgserver

import (
	"errors"
	"os"
	"syscall"
)

// makeServerDirectory returns a temporary directory, and the attributes of a process of its
// owner. PostgreSQL refuses to run as root, so root gives the directory to the user nobody.
func makeServerDirectory() (dir string, owner *syscall.SysProcAttr, err error) {
	if os.Geteuid() != 0 {
		dir, err = os.MkdirTemp("", "parley-postgres")
		return dir, nil, err
	}
	dir, err = os.MkdirTemp("/tmp", "parley-postgres") // root's TMPDIR may be closed to other users
	if err != nil {
		return "", nil, err
	}
	const nobody = 65534
	if err := os.Chown(dir, nobody, nobody); err != nil {
		return "", nil, errors.Join(err, os.Remove(dir))
	}
	return dir, &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: nobody, Gid: nobody}}, nil
}
