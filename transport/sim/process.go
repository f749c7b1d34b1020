package sim

import (
	"context"
	"net"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"github.com/parley-go/parley/internal/draw"
	"github.com/parley-go/parley/internal/rng"
)

// All goroutines of a process share two things that a World has to control: the random
// numbers that the library draws by default, and net.DefaultResolver, which ordinary
// clients use to look up names. This file replaces both when the process starts. A goroutine
// outside of any synctest bubble gets the numbers of the standard library and the addresses of
// the real network. While a World runs, the goroutines of all bubbles count as its own.
//
// A seed has to repeat a failure also if the tested service uses retry, breaker or lb with their
// defaults. And gRPC, pgx and go-redis look up names with net.DefaultResolver, whatever function
// they dial with.
//
// Only one World runs at a time, because the resolver shares the look-ups of one name between all
// goroutines, and Go ends a process in which one synctest bubble uses a channel of another.

// process has the World that runs now. It is a package variable, because the defaults are.
var process struct {
	turn        sync.Mutex // held while a World runs
	world       atomic.Pointer[World]
	firstLookup sync.Once    // looks up a name before the first World runs
	searches    atomic.Int32 // running calls of Seeds
}

var _ = replaceRandomAndResolver()

func replaceRandomAndResolver() struct{} {
	rng.SetSimulated(defaultRandom)
	net.DefaultResolver.PreferGo = true // the resolver of the C library does not call Dial
	net.DefaultResolver.Dial = func(ctx context.Context, network, address string) (net.Conn, error) {
		if w := currentWorld(); w != nil {
			return &nameServerConn{world: w}, nil
		}
		dial := func() (net.Conn, error) { return new(net.Dialer).DialContext(ctx, network, address) }
		if !hostsFileHasLocalhost && network == "udp" {
			return &localhostConn{dial: dial}, nil
		}
		return dial()
	}
	return struct{}{}
}

// currentWorld returns the World in which the calling goroutine runs, or nil.
func currentWorld() *World {
	// In a synctest bubble, and only there, the current time has no monotonic part, which
	// Round removes.
	if now := time.Now(); now != now.Round(0) {
		return nil
	}
	return process.world.Load()
}

// defaultRandom returns the next default random number of the World in which the calling
// goroutine runs.
func defaultRandom() (number uint64, ok bool) {
	w := currentWorld()
	if w == nil {
		return 0, false
	}
	return draw.At(draw.Key(w.config.Seed, "default"), w.defaultDraws.Add(1)), true
}

// prepareProcess makes sure that the package variables of other packages hold no channels
// and timers of an earlier bubble. If a goroutine of the next bubble used them, the
// process would crash.
func prepareProcess() {
	process.firstLookup.Do(lookUpOffline)
	emptyPools()
}

// lookUpOffline has the net package make its channels, which it does when it looks up the first
// name. On Windows, that name must be valid. No name server is asked.
func lookUpOffline() {
	refuse := func(context.Context, string, string) (net.Conn, error) { return nil, net.ErrClosed }
	resolver := net.Resolver{PreferGo: true, Dial: refuse}
	_, _ = resolver.LookupHost(context.Background(), "name.invalid.")
}

// emptyPools empties every sync.Pool, which takes two garbage collections. Libraries such as
// go-redis keep timers there, and a timer works only in the bubble that made it.
func emptyPools() {
	// runtime.GC spins until other threads have finished, which takes long on a busy machine.
	// A locked goroutine gives up the processor in each turn of that loop.
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	runtime.GC()
	runtime.GC()
}

// restoreProcess removes what a World has left in the process. Seeds empties the pools once for
// all its runs.
func restoreProcess() {
	process.world.Store(nil)
	if process.searches.Load() == 0 {
		emptyPools()
	}
}
