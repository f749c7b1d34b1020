//go:build !unix

package pebble

// allocateSets returns empty sets, and a function that frees them.
func allocateSets(n int) (sets []entrySet, free func() error) {
	return allocateOnHeap(n)
}
