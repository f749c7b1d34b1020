package machine

import "sync"

// A Mutex is a lock that may be held while a file syncs. On a simulated machine a sync takes virtual
// time, and that time stands still while any goroutine waits for a sync.Mutex. So the lock is a
// channel there. The zero value is an unlocked sync.Mutex.
type Mutex struct {
	plain     sync.Mutex
	simulated chan struct{} // has a value while the lock is held
}

// MutexOn returns an unlocked Mutex for m, which may be nil.
func MutexOn(m Machine) Mutex {
	if Simulated(m) {
		return Mutex{simulated: make(chan struct{}, 1)}
	}
	return Mutex{}
}

// Lock waits until the lock is free, and takes it.
func (m *Mutex) Lock() {
	if m.simulated != nil {
		m.simulated <- struct{}{}
		return
	}
	m.plain.Lock()
}

// Unlock releases the lock, which must be held.
func (m *Mutex) Unlock() {
	if m.simulated != nil {
		<-m.simulated
		return
	}
	m.plain.Unlock()
}

// Once is like sync.OnceValue, for a function that takes virtual time if m is simulated.
func Once(m Machine, f func() error) func() error {
	mu, once := MutexOn(m), sync.OnceValue(f)
	return func() error {
		mu.Lock()
		defer mu.Unlock()
		return once()
	}
}
