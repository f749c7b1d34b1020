//go:build unix

package pebble

import (
	"errors"
	"syscall"
	"unsafe"
)

// allocateSets returns empty sets, and a function that frees them. They are outside the heap if
// possible, because the garbage collector lets the heap grow to twice what it holds. They are
// fewer than n if the system refuses that much memory, which would end the process on the heap.
func allocateSets(n int) (sets []entrySet, free func() error) {
	memory, err := syscall.Mmap(-1, 0, n*setBytes, syscall.PROT_READ|syscall.PROT_WRITE, syscall.MAP_ANON|syscall.MAP_PRIVATE)
	if errors.Is(err, syscall.ENOMEM) && n > 1 {
		return allocateSets(n / 2)
	}
	if err != nil {
		return allocateOnHeap(n)
	}
	sets = unsafe.Slice((*entrySet)(unsafe.Pointer(&memory[0])), n)
	return sets, func() error { return syscall.Munmap(memory) }
}
