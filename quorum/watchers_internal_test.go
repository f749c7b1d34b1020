package quorum

import (
	"context"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"
)

// Writes 0 to 3 take the places, 4 to 9 queue, and write 5 gives up there.
func TestWritesBeyondAFewTakeThePlacesInOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := &watchers{byKey: map[string]*watchQueue{}}
		for range fewWaiting {
			leave, err := w.join(t.Context(), "k")
			require.NoError(t, err)
			defer leave()
		}
		type watcher struct {
			number int
			leave  func()
		}
		watching := make(chan watcher, 10)
		impatient, giveUp := context.WithCancel(t.Context())
		for number := range 10 {
			ctx := t.Context()
			if number == 5 {
				ctx = impatient
			}
			go func() {
				if leave, err := w.join(ctx, "k"); err == nil {
					watching <- watcher{number, leave}
				}
			}()
			synctest.Wait()
		}
		giveUp()
		synctest.Wait()
		want := []int{0, 1, 2, 3, 4, 6, 7, 8, 9}
		for i, number := range want {
			require.Len(t, watching, min(maxOverlapping, len(want)-i))
			next := <-watching
			require.Equal(t, number, next.number)
			next.leave()
			synctest.Wait()
		}
		require.Equal(t, fewWaiting, w.byKey["k"].writes)
	})
}
