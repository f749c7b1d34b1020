// Package overload checks the promise of docs/overload.md.
//
// A cell is one guard or guarded store with a capacity, a load, a timeout and a kind of callers. It
// runs in virtual time, and its callers do not wait for each other. The load is above the capacity for
// a while, and then half of the capacity. TestDrawnCells draws the cells from seeds, and runs a sample
// by default:
//
//	SIM_SEEDS=1000 go test ./overload -timeout 1h -run Drawn
//	SIM_SEED=365 SIM_SEEDS=1 go test ./overload -v -run Drawn
//	go test ./overload -run Drawn -untuned    # beyond the promise
//
// The cells have capacities from 20 to 2,000 calls a second, loads from 1.1 times the capacity, timeouts
// from 0.2 to 10 s, up to five guards for one bottleneck, and overloads of up to 15 minutes. After its
// queue has filled, the guard gets 10 s or ten timeouts to settle. The shares are means over at least
// 30 s, five timeouts and 1,000 calls.
//
// Capacities of 20 to 40 calls a second are drawn too, although the promise leaves them out. Behind an
// Adaptive, those that end at most eight calls within a timeout have lower bounds.
//
// A slow store on long links runs twice if the manual advises a higher Initial for it: with that Initial,
// and with the default. The second run is outside the promise, and has a lower bound for its goodput.
//
// A seed fixes the cell and the times of its calls, but not the jitter of retries or the order of
// goroutines. The settings that the manual teaches are in settings_test.go.
package overload
