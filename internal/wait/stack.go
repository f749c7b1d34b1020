package wait

import "runtime"

// GrowStack grows the stack of a new goroutine in one step, to what a network call needs. Otherwise it
// grows several times, and the runtime adjusts all its frames each time.
//
//go:noinline
func GrowStack() {
	var frame [9 << 10]byte
	runtime.KeepAlive(&frame)
}
