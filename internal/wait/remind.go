package wait

import (
	"sync"
	"time"
)

// Remind calls remind after a delay, and again whenever the time since the start has doubled, for up to a
// day. Use it to log what a slow operation waits for. stop ends the calls, and waits for a running one.
func Remind(delay time.Duration, remind func(waited time.Duration)) (stop func()) {
	stopped := make(chan struct{})
	timer := time.NewTimer(delay)
	var reminder sync.WaitGroup
	reminder.Go(func() {
		defer timer.Stop()
		for waited := delay; waited < 24*time.Hour; waited *= 2 {
			select {
			case <-stopped:
				return
			case <-timer.C:
				timer.Reset(waited)
				remind(waited)
			}
		}
	})
	return func() {
		close(stopped)
		reminder.Wait()
	}
}
