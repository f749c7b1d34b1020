// Package scale checks that the defaults hold at all time scales that users have.
//
// A constant of time, such as a half-life or the length of a window, can suit calls of milliseconds and
// harm calls of minutes. So each test runs a default on a grid of cells, in virtual time. The cells have
// calls from 1 ms to 10 min, timeouts from 1 s to none, and 0.05 to 10,000 calls a second. The calls
// arrive whatever happens, or come from a fixed number of workers. Each cell has one fault, which ends again.
//
// The oracle is the plainest alternative, such as round robin. A default is clearly worse if it loses half
// as many calls again plus 3 points, or if its calls take half as long again. That fails the cell. The
// functions whose names end in Limit list the regions that are exempt, each with its reason. The
// cells in pool_bounds_test.go have a fixed bound instead.
//
// One more test runs a fleet of pubsub workers that vanish during long jobs. No job may wait for long
// beside an idle worker, except in its last delivery.
//
// The tests named Choice put guards in front of a service with a bottleneck. They fail if a figure is
// worse than in their tables. With -v, they print the figures, and name each that has become better.
//
// The tests run a sample by default. The name of a cell selects it:
//
//	go test ./scale -timeout 2h -all
//	go test ./scale -v -all -run 'DefaultPolicy$/hang/open/even/call=100ms'
//	go test ./scale -all -exempt              # also the exempt regions, which fail
//
// The model has no retries. A backend slows down above 2.5 times its share of the load. A cell of grpclb,
// of a Checker or of an Adaptive does not fix the order of goroutines.
package scale
