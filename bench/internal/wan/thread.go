//go:build linux

package wan

import (
	"errors"
	"fmt"
	"os"
	"runtime"
	"sync"

	"golang.org/x/sys/unix"
)

// moveThread locks the goroutine to its thread, and calls move, which changes the network namespace of
// the thread. The same goroutine must call leave at least once, which undoes both.
func moveThread(move func() error) (leave func(), err error) {
	origin, err := openNamespace()
	if err != nil {
		return nil, err
	}
	runtime.LockOSThread()
	if err := move(); err != nil {
		runtime.UnlockOSThread()
		return nil, errors.Join(err, origin.Close())
	}
	return sync.OnceFunc(func() {
		if err := errors.Join(setNamespace(origin), origin.Close()); err != nil {
			panic(fmt.Errorf("wan: leave a namespace: %w", err))
		}
		runtime.UnlockOSThread()
	}), nil
}

// openNamespace opens the network namespace of the calling thread.
func openNamespace() (*os.File, error) { return os.Open("/proc/thread-self/ns/net") }

// setNamespace moves the calling thread. It fails if the file has been closed.
func setNamespace(namespace *os.File) error {
	file, err := namespace.SyscallConn()
	if err != nil {
		return err
	}
	closed := file.Control(func(fd uintptr) { err = unix.Setns(int(fd), unix.CLONE_NEWNET) })
	return errors.Join(closed, err)
}
