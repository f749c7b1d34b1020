package table_test

import (
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/raft/table"
)

func (f *fleet) duplicatesOn(name string) (n int) {
	f.must(f.on(name).node.Barrier(f.ctx))
	for _, ix := range f.on(name).db.Stats().Indexes {
		n += ix.Duplicates
	}
	return n
}

func TestDuplicateIsNoErrorToRetryAndShowsNoValue(t *testing.T) {
	withVersions(t, 2, 1, 1, func(f *fleet) {
		a := f.on("a")
		f.must(a.accounts.Put(f.ctx, "owner", account{Email: "secret"}))
		err := a.accounts.Put(f.ctx, "2", account{Email: "secret"})
		require.ErrorIs(f.T(), err, table.ErrDuplicate)
		require.NotErrorIs(f.T(), err, raft.ErrDropped)
		require.NotErrorIs(f.T(), err, raft.ErrUncertain)
		require.NotRegexp(f.T(), "secret|owner", err.Error())
	})
}

func TestZeroIsAUniqueValueUnlessTheFieldIsOptional(t *testing.T) {
	type event struct {
		Stream  string
		Version int
		Slot    *int
	}
	withVersions(t, 1, 1, 1, func(f *fleet) {
		events := table.Of[event](f.deployWith("a", func(db *table.DB) {
			table.Unique2(table.Of[event](db, "e"), func(e *event) (*string, *int) { return &e.Stream, &e.Version })
			table.Unique(table.Of[event](db, "e"), func(e *event) **int { return &e.Slot })
		}), "e")
		f.must(events.Put(f.ctx, "1", event{Stream: "x", Slot: new(int)}))
		f.must(events.Put(f.ctx, "2", event{Stream: "x", Version: 1}))
		f.must(events.Put(f.ctx, "3", event{Stream: "x", Version: 2}))
		f.fails(events.Put(f.ctx, "4", event{Stream: "x"}), table.ErrDuplicate, "omitzero")
		f.fails(events.Put(f.ctx, "3", event{Stream: "x", Version: 2, Slot: new(int)}), table.ErrDuplicate, "Slot")
	})
}

// The new program has given the field the tag omitzero, and the old one still spells out its zero.
func TestOldProgramWritesTheZeroOfAnOptionalField(t *testing.T) {
	type before struct {
		Email string `json:"email"`
	}
	withVersions(t, 2, 1, 1, func(f *fleet) {
		a, old := f.on("a"), table.Of[before](f.on("b").db, "accounts")
		f.must(a.accounts.Put(f.ctx, "1", account{}))
		f.must(old.Put(f.ctx, "2", before{}))
		f.must(old.Put(f.ctx, "3", before{}))
		f.equal(keysIn(f, a.byEmail.Is("")), "[1 2 3]")
		f.equal(f.duplicatesOn("a"), 0)
	})
}

func TestRowsWithoutANewUniqueFieldStayWritable(t *testing.T) {
	type before struct{ Visits int }
	type after struct {
		Visits int
		Handle string
	}
	withVersions(t, 1, 1, 1, func(f *fleet) {
		old := table.Of[before](f.on("b").db, "users")
		f.must(old.Put(f.ctx, "1", before{}))
		users := table.Of[after](f.deployWith("a", func(db *table.DB) {
			table.Unique(table.Of[after](db, "users"), func(u *after) *string { return &u.Handle })
		}), "users")
		f.must(users.Put(f.ctx, "new", after{Handle: "x"}))
		f.must(old.Put(f.ctx, "2", before{}))
		f.equal(f.duplicatesOn("a"), 1)
		for _, key := range []string{"1", "2"} {
			_, err := users.Update(f.ctx, key, func(u *after, _ bool) error {
				u.Visits++
				return nil
			})
			f.must(err)
		}
		f.fails(users.Put(f.ctx, "3", after{}), table.ErrDuplicate, "")
	})
}

// Otherwise the rows without the inner struct would block the zero value.
func TestUniqueFieldInAnOptionalStructMustBeOptional(t *testing.T) {
	type booking struct {
		Seat int
		Code string `json:",omitzero"`
	}
	type ticket struct{ Booking *booking }
	tickets := table.Of[ticket](table.New(table.Config{}), "t")
	require.Panics(t, func() { table.Unique(tickets, func(v *ticket) *int { return &v.Booking.Seat }) })
	table.By(tickets, func(v *ticket) *int { return &v.Booking.Seat })
	table.Unique(tickets, func(v *ticket) *string { return &v.Booking.Code })
}

func TestGetOfNoValueFindsNoRow(t *testing.T) {
	withVersions(t, 2, 1, 1, func(f *fleet) {
		a := f.on("a")
		for i := range 2 {
			f.must(a.accounts.Put(f.ctx, fmt.Sprint(i), account{}))
			_, err := a.byEmail.Is("").Get(f.ctx)
			f.fails(err, table.ErrNotFound, "")
			f.equal(countIn(f, a.byEmail.Is("")), i+1)
		}
	})
}

func TestRowsOfTheWrongTypeSortLastAndAreNoDuplicates(t *testing.T) {
	type other struct {
		Email int `json:"email"`
	}
	withVersions(t, 2, 1, 1, func(f *fleet) {
		a, old := f.on("a"), table.Of[other](f.on("b").db, "accounts")
		f.must(a.accounts.Put(f.ctx, "3", account{Email: "z"}))
		f.must(old.Put(f.ctx, "1", other{Email: 1}))
		f.must(old.Put(f.ctx, "2", other{Email: 2}))
		f.equal(f.duplicatesOn("a"), 0)
		var got []string
		for row, err := range a.byEmail.Scan(f.ctx, "") {
			got = append(got, fmt.Sprint(row.Key, " ", err == nil, " ", row.Cursor != ""))
		}
		f.equal(got, "[3 true true 1 false true 2 false true]")
	})
}

// One of the Updates takes the address of another row, and the next one would replace that address.
func TestUpdatesOfOneBatchEachGetTheirOwnDuplicate(t *testing.T) {
	withVersions(t, 2, 1, 1, func(f *fleet) {
		f.must(f.on("a").accounts.Put(f.ctx, "owner", account{Email: "taken"}))
		accounts := f.on("b").accounts // its program does not know the index
		addresses := []string{"", "", "taken", "free", ""}
		errs := make([]error, len(addresses))
		allWait := make(chan struct{})
		var callers sync.WaitGroup
		for i, address := range addresses {
			callers.Go(func() {
				_, errs[i] = accounts.Update(f.ctx, "k", func(a *account, _ bool) error {
					<-allWait
					if address != "" {
						a.Email = address
					}
					a.Score++
					return nil
				})
			})
			time.Sleep(time.Millisecond)
		}
		close(allWait)
		callers.Wait()
		for i, address := range addresses {
			if address == "taken" {
				f.fails(errs[i], table.ErrDuplicate, "")
			} else {
				f.must(errs[i])
			}
		}
		row, err := f.on("a").byEmail.Is("free").Get(f.ctx)
		f.must(err)
		f.equal(row.Value.Score, 4)
	})
}
