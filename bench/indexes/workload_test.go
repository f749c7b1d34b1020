package indexes

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"
)

const (
	rowsOfTenant = 100
	pageSize     = 20
)

type user struct {
	Tenant  string
	Email   string
	Created time.Time
	Logins  int
	Note    string
}

var note = strings.Repeat("n", 100)

func idOf(n int) string    { return fmt.Sprintf("user-%09d", n) }
func emailOf(n int) string { return fmt.Sprintf("%08x-%d@example.com", uint32(n)*2654435761, n) }

// A population is the number of users with which a table begins.
type population int

func (p population) tenantOf(n int) string { return fmt.Sprint("tenant-", n%(int(p)/rowsOfTenant)) }

func (p population) newUser(n int) user {
	return user{Tenant: p.tenantOf(n), Email: emailOf(n), Created: time.Now().UTC(), Note: note}
}

// A store has a unique index on Email, and an index on Tenant and Created.
type store interface {
	byEmail(ctx context.Context, email string) (user, error)
	// newest returns pageSize users of a tenant, beginning with the newest.
	newest(ctx context.Context, tenant string) ([]user, error)
	countLogin(ctx context.Context, id string) error
	insert(ctx context.Context, id string, u user) error
}

type call string

const (
	byEmail call = "by-email"
	newest  call = "newest-20"
	update  call = "update"
	insert  call = "insert"
)

func (c call) writes() bool { return c == update || c == insert }

// A job lets some callers repeat a call. Each of them makes it at least once.
type job struct {
	Call    call
	Callers int
	Length  time.Duration
	Local   bool // see column.local
}

type outcome struct {
	Times   []time.Duration // of each call
	Elapsed time.Duration
}

// append adds the outcome of a later job.
func (o *outcome) append(later outcome) {
	o.Times = append(o.Times, later.Times...)
	o.Elapsed += later.Elapsed
}

// A workload makes the calls of one process.
type workload struct {
	population
	process, processes int // each process inserts other users
	inserted           atomic.Int64
}

func (w *workload) run(ctx context.Context, s store, j job) (outcome, error) {
	times := make([][]time.Duration, j.Callers)
	start := time.Now()
	var callers errgroup.Group
	for c := range times {
		callers.Go(func() error {
			for more := true; more; more = time.Since(start) < j.Length {
				began := time.Now()
				if err := w.callOnce(ctx, s, j.Call); err != nil {
					return err
				}
				times[c] = append(times[c], time.Since(began))
			}
			return nil
		})
	}
	err := callers.Wait()
	elapsed := time.Since(start)
	return outcome{slices.Concat(times...), elapsed}, err
}

func (w *workload) callOnce(ctx context.Context, s store, c call) error {
	n := rand.IntN(int(w.population))
	switch c {
	case byEmail:
		email := emailOf(n)
		u, err := s.byEmail(ctx, email)
		if err == nil && u.Email != email {
			return fmt.Errorf("%s has found %s", email, u.Email)
		}
		return err
	case newest:
		page, err := s.newest(ctx, w.tenantOf(n))
		if err == nil && (len(page) != pageSize || page[0].Created.Before(page[pageSize-1].Created)) {
			return fmt.Errorf("a wrong page of %d rows", len(page))
		}
		return err
	case update:
		return s.countLogin(ctx, idOf(n))
	}
	n = int(w.population) + int(w.inserted.Add(1))*w.processes + w.process
	return s.insert(ctx, idOf(n), w.newUser(n))
}
