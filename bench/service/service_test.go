// Package service overloads examples/service, in three processes with real files and plain TCP on
// loopback. The build adds 10 ms for each command to Apply. So the capacity is at most 100 writes a
// second, and two cores can offer ten times as many.
package service

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/parley-go/parley/internal/testkit/openloop"
)

const (
	capacity = 100 // writes a second
	timeout  = 5 * time.Second
)

// BenchmarkOverload sends writes to all nodes over HTTP/1.1, at random times and with a timeout of 5 s.
// The load is a multiple of the capacity for 35 s, of which the last 20 s count. Then it is half of the
// capacity for 10 s, and %-failed-afterwards counts the last 5 s of these. The p99 is that of the successes.
// Without the guard, only the window of Server.Propose limits the backlog.
func BenchmarkOverload(b *testing.B) {
	guarded := build(b, slowApply)
	unguarded := build(b, slowApply, noGuard)
	for _, load := range []float64{2, 10} {
		name := fmt.Sprintf("load=%v/impl=parley", load)
		b.Run(name, func(b *testing.B) { overload(b, guarded, load) })
		b.Run(name+"/without=the guard", func(b *testing.B) { overload(b, unguarded, load) })
	}
}

func overload(b *testing.B, program string, load float64) {
	unit := time.Second
	if testing.Short() {
		unit /= 200
	}
	settled, relieved, recovered, end := 15*unit, 35*unit, 40*unit, 45*unit
	client := &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: 10_000}}
	defer client.CloseIdleConnections()
	var writes []openloop.Call
	for _, address := range startNodes(b, program) {
		write := func(ctx context.Context) error { return addPear(ctx, client, address) }
		awaitSuccess(b, write)
		writes = append(writes, write)
	}
	var results openloop.Results
	for b.Loop() {
		results = openloop.Offer(1, timeout, openloop.Spread(1, writes),
			openloop.Phase{Rate: load * capacity, Length: relieved},
			openloop.Phase{Rate: capacity / 2, Length: end - relieved})
	}
	during := results.Started(settled, relieved)
	b.ReportMetric(100*results.Goodput(settled, relieved)/capacity, "%-of-capacity")
	b.ReportMetric(100*during.Share(openloop.TimedOut), "%-timed-out")
	b.ReportMetric(100-100*results.Started(recovered, end).Share(openloop.Succeeded), "%-failed-afterwards")
	if p99 := during.Latency(openloop.Succeeded, 99); p99 > 0 {
		b.ReportMetric(float64(p99.Microseconds()), "p99-µs")
	}
	b.ReportMetric(0, "ns/op") // hides the fixed length of the run
}

func addPear(ctx context.Context, client *http.Client, address string) error {
	url := fmt.Sprintf("http://%s/stock/pears", address)
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, url, strings.NewReader(`{"change":1}`))
	if err != nil {
		return err
	}
	response, err := client.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	_, err = io.Copy(io.Discard, response.Body)
	if response.StatusCode != http.StatusOK {
		return errors.New(response.Status)
	}
	return err
}
