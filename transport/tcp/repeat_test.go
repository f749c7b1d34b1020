package tcp

import (
	"runtime"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestRepeatKeepsItsTimes(t *testing.T) {
	for name, test := range map[string]struct {
		firstStep func()
		want      []int // the seconds at which steps begin
	}{
		"quick steps":                    {func() {}, []int{10, 20, 30, 40, 50}},
		"a slow step shifts no other":    {func() { time.Sleep(3 * time.Second) }, []int{10, 20, 30, 40, 50}},
		"missed steps are left out":      {func() { time.Sleep(25 * time.Second) }, []int{10, 40, 50}},
		"a step that ends its goroutine": {runtime.Goexit, []int{10, 20, 30, 40, 50}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := &conn{t: new(Transport), done: make(chan struct{})}
				start := time.Now()
				var got []int
				c.mu.Lock()
				c.repeat(10*time.Second, func() {
					got = append(got, int(time.Since(start).Seconds()))
					if len(got) == 1 {
						test.firstStep()
					}
				})
				c.mu.Unlock()
				time.Sleep(55 * time.Second)
				c.end(errIdle)
				c.t.running.Wait()
				require.Equal(t, 55*time.Second, time.Since(start))
				time.Sleep(time.Minute)
				require.Equal(t, test.want, got)
			})
		})
	}
}
