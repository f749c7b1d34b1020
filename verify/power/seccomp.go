//go:build linux

package main

import (
	"fmt"
	"log"
	"runtime"
	"unsafe"

	"golang.org/x/sys/unix"
)

// This file intercepts fsync and fdatasync in the kernel, so that the stores need no hooks.
// See seccomp(2) and seccomp_unotify(2).

// A notification is a struct seccomp_notif.
type notification struct {
	id uint64
	_  [72]byte // the caller and its arguments
}

// A response is a struct seccomp_notif_resp.
type response struct {
	id    uint64
	_     [12]byte // the result, if the call does not continue
	flags uint32
}

// skipSyncs makes all syncs of this process succeed without doing anything.
func skipSyncs() error {
	_, err := filterSyncs(unix.SECCOMP_RET_ERRNO, 0) // with the error number 0
	return err
}

// beforeEachSync holds each sync of this process until hook has returned. The first sync has the
// number 1. If hook fails, the process exits.
func beforeEachSync(hook func(n int) error) error {
	runtime.GOMAXPROCS(2) // for the held sync and for the hook
	listener, err := filterSyncs(unix.SECCOMP_RET_USER_NOTIF, unix.SECCOMP_FILTER_FLAG_NEW_LISTENER)
	if err != nil {
		return err
	}
	go func() { log.Fatal(serveSyncs(listener, hook)) }()
	return nil
}

func serveSyncs(listener uintptr, hook func(n int) error) error {
	for n := 1; ; n++ {
		var held notification
		if err := ioctl(listener, unix.SECCOMP_IOCTL_NOTIF_RECV, unsafe.Pointer(&held)); err != nil {
			return fmt.Errorf("waiting for a sync: %w", err)
		}
		if err := hook(n); err != nil {
			return err
		}
		resume := response{id: held.id, flags: unix.SECCOMP_USER_NOTIF_FLAG_CONTINUE}
		if err := ioctl(listener, unix.SECCOMP_IOCTL_NOTIF_SEND, unsafe.Pointer(&resume)); err != nil {
			return fmt.Errorf("resuming a sync: %w", err)
		}
	}
}

func ioctl(file, request uintptr, argument unsafe.Pointer) error {
	if _, _, errno := unix.Syscall(unix.SYS_IOCTL, file, request, uintptr(argument)); errno != 0 {
		return errno
	}
	return nil
}

// filterSyncs applies an action to the syncs of all threads.
func filterSyncs(action uint32, flags uintptr) (listener uintptr, err error) {
	const jumpIfEqual = unix.BPF_JMP | unix.BPF_JEQ
	filter := []unix.SockFilter{
		{Code: unix.BPF_LD | unix.BPF_ABS}, // loads the number of the system call
		{Code: jumpIfEqual, K: unix.SYS_FSYNC, Jt: 2},
		{Code: jumpIfEqual, K: unix.SYS_FDATASYNC, Jt: 1},
		{Code: unix.BPF_RET, K: unix.SECCOMP_RET_ALLOW},
		{Code: unix.BPF_RET, K: action},
	}
	program := unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]}
	flags |= unix.SECCOMP_FILTER_FLAG_TSYNC | unix.SECCOMP_FILTER_FLAG_TSYNC_ESRCH
	listener, _, errno := unix.Syscall(unix.SYS_SECCOMP, unix.SECCOMP_SET_MODE_FILTER, flags, uintptr(unsafe.Pointer(&program)))
	if errno != 0 {
		return 0, fmt.Errorf("installing the filter for syncs: %w", errno)
	}
	return listener, nil
}
