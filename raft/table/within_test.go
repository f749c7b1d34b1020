package table_test

import (
	"errors"
	"fmt"
	"runtime"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/singleflight"

	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/raft/table"
)

const refusedWithin = "a call with a context"

// content returns the rows of "ints", as a read that begins now finds them.
func (g *group) content() string {
	rows, err := collect(g.ints(0).Scan(g.ctx, "", ""))
	g.must(err)
	return describe(rows)
}

// whileAFunctionRuns calls f while another goroutine is in the function of a transaction. It returns the error
// of that transaction.
func (g *group) whileAFunctionRuns(f func()) error {
	running, finish, result := make(chan struct{}), make(chan struct{}), make(chan error, 1)
	go func() {
		result <- g.dbs[0].Atomically(g.ctx, func(*table.Tx) error {
			close(running)
			<-finish
			return nil
		})
	}()
	<-running
	func() {
		defer close(finish)
		f()
	}()
	return <-result
}

// Each function ignores the refusal, as one does that takes any error for a missing row.
func TestCallWithAContextFailsTheTransaction(t *testing.T) {
	for name, call := range map[string]func(g *group) error{
		"Get":        func(g *group) error { _, err := g.ints(0).Get(g.ctx, "k"); return err },
		"Scan":       func(g *group) error { _, err := collect(g.ints(0).Scan(g.ctx, "", "")); return err },
		"Count":      func(g *group) error { _, err := g.ints(0).Count(g.ctx, ""); return err },
		"Put":        func(g *group) error { return g.ints(0).Put(g.ctx, "outside", 1) },
		"Delete":     func(g *group) error { return g.ints(0).Delete(g.ctx, "k") },
		"Update":     func(g *group) error { _, err := g.ints(0).Update(g.ctx, "k", increment); return err },
		"Rewrite":    func(g *group) error { return g.ints(0).Rewrite(g.ctx, "", deleteEach) },
		"Atomically": func(g *group) error { return g.dbs[0].Atomically(g.ctx, func(*table.Tx) error { return nil }) },
	} {
		t.Run(name, func(t *testing.T) {
			withGroup(t, table.Config{}, func(g *group) {
				ints := g.ints(0)
				g.must(ints.Put(g.ctx, "k", 1))
				errAtomically := g.dbs[0].Atomically(g.ctx, func(tx *table.Tx) error {
					g.wantError(call(g), refusedWithin)
					return ints.In(tx).Put("k", 2)
				})
				_, errUpdate := ints.Update(g.ctx, "k", func(n *int, _ bool) error {
					g.wantError(call(g), refusedWithin)
					*n = 3
					return nil
				})
				errRewrite := ints.Rewrite(g.ctx, "", func(_ *table.Tx, row *table.Row[int]) error {
					g.wantError(call(g), refusedWithin)
					row.Value = 4
					return nil
				})
				for _, err := range []error{errAtomically, errUpdate, errRewrite} {
					g.wantError(err, refusedWithin)
					require.ErrorIs(g.T(), err, raft.ErrDropped)
				}
				g.want(g.content(), "k=1")
			})
		})
	}
}

// Most of these functions run in a batch, on other goroutines than its transaction.
func TestCallWithAContextFailsEachUpdateOfABatch(t *testing.T) {
	withGroup(t, table.Config{}, func(g *group) {
		var callers sync.WaitGroup
		for i := range 30 {
			callers.Go(func() {
				accounts := g.ints(i % 3)
				_, err := accounts.Update(g.ctx, "from", func(n *int, _ bool) error {
					*n--
					_, _ = accounts.Update(g.ctx, "to", increment)
					return nil
				})
				g.wantError(err, refusedWithin)
			})
		}
		callers.Wait()
		g.want(g.content(), "")
	})
}

// A refusal that panicked would keep the lock, escape from the singleflight, stay in the Once, or be swallowed.
func TestRefusalReturnsThroughOtherCode(t *testing.T) {
	for name, wrap := range map[string]func(read func() error) func() error{
		"a lock without defer": func(read func() error) func() error {
			var mu sync.Mutex
			return func() error {
				if !mu.TryLock() {
					return errors.New("the lock is still held")
				}
				err := read()
				mu.Unlock()
				return err
			}
		},
		"singleflight": func(read func() error) func() error {
			var loads singleflight.Group
			return func() error {
				_, err, _ := loads.Do("", func() (any, error) { return nil, read() })
				return err
			}
		},
		"OnceValue": sync.OnceValue[error],
		"recover": func(read func() error) func() error {
			return func() error {
				defer func() { _ = recover() }()
				return read()
			}
		},
		"a deep stack": func(read func() error) func() error {
			return func() error { return callAtDepth(1000, read) }
		},
	} {
		t.Run(name, func(t *testing.T) {
			withGroup(t, table.Config{}, func(g *group) {
				read := wrap(func() error { _, err := g.ints(0).Count(g.ctx, ""); return err })
				err := g.dbs[0].Atomically(g.ctx, func(tx *table.Tx) error {
					g.wantError(read(), refusedWithin)
					return g.ints(0).In(tx).Put("k", 1)
				})
				g.wantError(err, refusedWithin)
				g.want(g.content(), "")
				if err := read(); name != "OnceValue" { // that one keeps the error
					g.must(err)
				}
			})
		})
	}
}

func callAtDepth(depth int, f func() error) error {
	if depth == 0 {
		return f()
	}
	return callAtDepth(depth-1, f)
}

func TestCallToAnotherDBIsRefused(t *testing.T) {
	withGroup(t, table.Config{}, func(g *group) {
		err := g.dbs[0].Atomically(g.ctx, func(*table.Tx) error { return g.ints(1).Put(g.ctx, "k", 1) })
		g.wantError(err, refusedWithin)
		g.want(g.content(), "")
	})
}

func TestRefusalFailsOnlyTheFunctionsThatAreRunning(t *testing.T) {
	withGroup(t, table.Config{}, func(g *group) {
		err := g.whileAFunctionRuns(func() {
			_ = g.dbs[0].Atomically(g.ctx, func(*table.Tx) error { return g.ints(0).Put(g.ctx, "k", 1) })
			_, err := g.ints(0).Update(g.ctx, "later", increment)
			g.must(err)
		})
		g.wantError(err, "one that ran at the same time")
		g.want(g.content(), "later=1")
	})
}

func TestCallsOfOtherGoroutinesWorkWhileAFunctionRuns(t *testing.T) {
	withGroup(t, table.Config{}, func(g *group) {
		g.must(g.whileAFunctionRuns(func() {
			ints := g.ints(0)
			g.must(callAtDepth(1000, func() error { return ints.Put(g.ctx, "a", 1) }))
			_, err := ints.Update(g.ctx, "b", increment)
			g.must(err)
			for row, err := range ints.Scan(g.ctx, "a", "") { // the body of this loop is no such function
				g.must(err)
				g.must(ints.Delete(g.ctx, row.Key))
			}
			g.want(g.content(), "b=1")
		}))
	})
}

func TestFunctionMayReadThroughLocalAndWatch(t *testing.T) {
	withGroup(t, table.Config{}, func(g *group) {
		ints := g.ints(1)
		g.must(ints.Put(g.ctx, "step", 5))
		n, err := ints.Update(g.ctx, "n", func(n *int, _ bool) error {
			step, err := ints.Local().Get(g.ctx, "step")
			g.must(err)
			for e, err := range ints.Watch(g.ctx, "step", "") {
				*n = step.Value + e.State["step"]
				return err
			}
			return nil
		})
		g.must(err)
		g.want(n, 10)
	})
}

// The function is still on the stack then. A middleware that records a panic makes such a call.
func TestCallerMayWriteInADeferredCallAfterItsFunctionHasPanicked(t *testing.T) {
	for name, test := range map[string]struct {
		end       func()
		recovered string
	}{
		"panic":  {func() { panic([]int{1}) }, "[1]"},
		"Goexit": {runtime.Goexit, "<nil>"},
	} {
		t.Run(name, func(t *testing.T) {
			withGroup(t, table.Config{}, func(g *group) {
				caller := func() {
					defer func() {
						g.want(fmt.Sprint(recover()), test.recovered)
						g.want(g.ints(0).WithTTL(time.Hour).Put(g.ctx, "failed", 1), nil)
					}()
					_ = g.dbs[0].Atomically(g.ctx, func(*table.Tx) error { test.end(); return nil })
				}
				g.must(g.whileAFunctionRuns(func() { beside(caller) }))
				g.want(g.content(), "failed=1")
			})
		})
	}
}
