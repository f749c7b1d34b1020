package regions

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/ring"
)

var names = []string{"a", "b", "c"}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func errOf[T any](_ T, err error) error { return err }

func within(d time.Duration, op func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(context.Background(), d)
	defer cancel()
	return op(ctx)
}

// setUp runs a step that must succeed before a test can begin.
func (w *network) setUp(step func(context.Context) error) {
	w.t.Helper()
	require.NoError(w.t, within(time.Minute, step), "at the start")
}

// timeUntil returns how long it takes until done is true. It gives up after ten minutes.
func timeUntil(done func() bool) time.Duration {
	began := time.Now()
	for !done() && time.Since(began) < 10*time.Minute {
		pause(10 * ms)
	}
	return time.Since(began)
}

// arrivals lets operations wait for their messages.
type arrivals struct{ byNumber sync.Map }

func (a *arrivals) of(i int) chan bool {
	arrived, _ := a.byNumber.LoadOrStore(i, make(chan bool, 1))
	return arrived.(chan bool)
}

func (a *arrivals) note(body []byte) {
	select {
	case a.of(int(binary.BigEndian.Uint32(body))) <- true:
	default:
	}
}

func (a *arrivals) wait(ctx context.Context, i int, err error) error {
	if err != nil {
		return err
	}
	select {
	case <-a.of(i):
		return nil
	case <-ctx.Done():
		return errors.New("the message has not arrived")
	}
}

func threeOwners() *ring.Ring {
	return must(ring.New(ring.Config{}, ring.Node{Name: "a"}, ring.Node{Name: "b"}, ring.Node{Name: "c"}))
}

// keyOfB returns a key of at least some size that "b" owns. It differs for each i.
func keyOfB(owners *ring.Ring, i, size int) string {
	for try := 0; ; try++ {
		key := fmt.Sprintf("%*s", size, fmt.Sprint(i, "-", try))
		if owner, _ := owners.Owner(key); owner == "b" {
			return key
		}
	}
}
