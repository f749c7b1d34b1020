package servertest_test

import (
	"bufio"
	"encoding/binary"
	"encoding/gob"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"time"
	"unsafe"

	"github.com/parley-go/parley/raft"
)

// This file has the state machine of a service that sells tickets, with switches for bugs.

const (
	allSeats  = 12
	maxHeld   = 6 // seats in all holds together
	holdTime  = 2 * time.Second
	customers = 5
)

// An order is a command.
type order struct {
	Op       string
	Key      string `json:",omitempty"` // of a note, or the idempotency key of a sale
	Customer string `json:",omitempty"`
	Seats    int64  `json:",omitempty"`
	Time     int64  `json:",omitempty"` // in Unix milliseconds
	Token    int64  `json:",omitempty"`
}

type (
	table  = map[string]int64
	tables = map[string]table
)

func newTables() tables {
	return tables{"counters": {"free": allSeats}, "held": {}, "until": {}, "sold": {}, "receipts": {}, "notes": {}}
}

type tickets struct {
	variant
	node string

	mu     sync.Mutex
	tables tables
	held   int64  // the sum of the table "held"
	buffer []byte // for the bug reusesResult
}

func (s *tickets) Apply(commands []raft.Command) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	for i, c := range commands {
		var o order
		if err := json.Unmarshal(c.Data, &o); err != nil {
			return err
		}
		if s.bug == keepsData && o.Op == "note" {
			o.Key = unsafe.String(&c.Data[len(`{"Op":"note","Key":"`)], len(o.Key))
		}
		result := s.apply(o)
		commands[i].Result = []byte(result)
		switch {
		case s.bug == reusesResult:
			s.buffer = append(s.buffer[:0], result...)
			commands[i].Result = s.buffer
		case s.bug == refusalIsError && result == "refused":
			return errors.New("too few seats")
		case s.bug == refusalEndsBatch && result == "refused":
			return nil
		}
	}
	return nil
}

func (s *tickets) apply(o order) (result string) {
	switch o.Op {
	case "note":
		s.tables["notes"][o.Key]++
	case "hold":
		return s.hold(o)
	case "expire":
		return s.expire(o)
	case "sell":
		return s.sell(o)
	case "refund":
		s.tables["counters"]["free"] += s.tables["sold"][o.Customer]
		delete(s.tables["sold"], o.Customer)
	case "report":
		counters := s.tables["counters"]
		if o.Token < counters["token"] && s.bug != ignoresToken {
			return "too late"
		}
		counters["token"] = o.Token
		counters["highest token"] = max(counters["highest token"], o.Token)
	}
	return "done"
}

func (s *tickets) hold(o order) (result string) {
	limit := int64(maxHeld)
	if s.bug == localSetting && s.node == "n2" {
		limit--
	}
	if s.held+o.Seats > limit || s.tables["counters"]["free"] < o.Seats {
		return "refused"
	}
	if s.bug == storesClock {
		o.Time = time.Now().UnixMilli()
	}
	s.held += o.Seats
	s.tables["held"][o.Customer] += o.Seats
	s.tables["until"][o.Customer] = o.Time + holdTime.Milliseconds()
	s.tables["counters"]["free"] -= o.Seats
	return "held"
}

// expire ends one hold whose time is over.
func (s *tickets) expire(o order) (result string) {
	if s.bug == comparesClock {
		o.Time = time.Now().UnixMilli()
	}
	holders := slices.Collect(maps.Keys(s.tables["until"]))
	if s.bug != mapOrder {
		slices.Sort(holders)
	}
	for _, customer := range holders {
		if s.tables["until"][customer] <= o.Time {
			s.release(customer)
			break
		}
	}
	return "done"
}

func (s *tickets) release(customer string) {
	s.held -= s.tables["held"][customer]
	s.tables["counters"]["free"] += s.tables["held"][customer]
	delete(s.tables["held"], customer)
	delete(s.tables["until"], customer)
}

func (s *tickets) sell(o order) (result string) {
	counters, receipts := s.tables["counters"], s.tables["receipts"]
	if number, repeated := receipts[o.Key]; repeated && s.bug != localKeys {
		return fmt.Sprint("receipt ", number)
	}
	if counters["free"] < o.Seats && s.bug != checksBeforePropose {
		return "refused"
	}
	counters["free"] -= o.Seats
	counters["sales"]++
	s.tables["sold"][o.Customer] += o.Seats
	receipts[o.Key] = counters["sales"]
	if s.bug == randomID {
		receipts[o.Key] = rand.Int64()
	}
	return fmt.Sprint("receipt ", receipts[o.Key])
}

// audit is the invariant of the service.
func (s *tickets) audit() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	counters := s.tables["counters"]
	switch seats := counters["free"] + sum(s.tables["held"]) + sum(s.tables["sold"]); {
	case counters["free"] < 0 || seats != allSeats:
		return fmt.Errorf("%d of %d seats are free", counters["free"], seats)
	case counters["sales"] > int64(len(s.tables["receipts"])):
		return fmt.Errorf("%d sales have %d receipts", counters["sales"], len(s.tables["receipts"]))
	case counters["token"] < counters["highest token"]:
		return errors.New("an older report has replaced a newer one")
	}
	return nil
}

func sum(t table) (total int64) {
	for _, n := range t {
		total += n
	}
	return total
}

func (s *tickets) get(name, key string) int64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.tables[name][key]
}

func (s *tickets) Snapshot() (func(io.Writer) error, error) {
	s.mu.Lock()
	if s.holdsLock {
		return func(w io.Writer) error {
			defer s.mu.Unlock()
			return s.encode(w, s.tables)
		}, nil
	}
	defer s.mu.Unlock()
	saved := maps.Clone(s.tables)
	for name, t := range saved {
		if s.bug != noCopy && (s.bug != shallowCopy || name != "held") {
			saved[name] = maps.Clone(t)
		}
	}
	switch s.bug {
	case lacksTable:
		saved["until"] = table{}
	case lacksCounter:
		delete(saved["counters"], "sales")
	}
	return func(w io.Writer) error {
		s.takeTime()
		s.mu.Lock()
		defer s.mu.Unlock()
		return s.encode(w, saved)
	}, nil
}

func (s *tickets) Restore(r io.Reader) error {
	s.takeTime()
	saved, err := s.decode(r)
	if err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	switch s.bug {
	case restoreMerges:
		for name, t := range saved {
			maps.Copy(s.tables[name], t)
		}
		saved = s.tables
	case restoreSkipsTable:
		saved["until"] = table{}
	case restoreLeavesNil:
		maps.DeleteFunc(saved, func(_ string, t table) bool { return len(t) == 0 })
	}
	s.tables = saved
	if s.bug != staleIndex {
		s.held = sum(saved["held"])
	}
	return nil
}

func (v variant) encode(w io.Writer, all tables) error {
	switch v.encoding {
	case "gob": // writes maps in any order
		return gob.NewEncoder(w).Encode(all)
	case "binary":
		var b []byte
		for _, name := range slices.Sorted(maps.Keys(all)) {
			b = binary.AppendVarint(b, int64(len(all[name])))
			for _, key := range slices.Sorted(maps.Keys(all[name])) {
				b = append(append(b, key...), 0)
				b = binary.AppendVarint(b, all[name][key])
			}
		}
		_, err := w.Write(b)
		return err
	}
	return json.NewEncoder(w).Encode(all)
}

func (v variant) decode(r io.Reader) (all tables, err error) {
	switch v.encoding {
	case "gob":
		err = gob.NewDecoder(r).Decode(&all)
	case "binary":
		all = newTables()
		buffered := bufio.NewReader(r)
		for _, name := range slices.Sorted(maps.Keys(all)) {
			if all[name], err = decodeTable(buffered); err != nil {
				return nil, err
			}
		}
	default:
		err = json.NewDecoder(r).Decode(&all)
	}
	return all, err
}

func decodeTable(r *bufio.Reader) (table, error) {
	t := table{}
	size, err := binary.ReadVarint(r)
	for ; err == nil && size > 0; size-- {
		var key string
		if key, err = r.ReadString(0); err == nil {
			t[key[:len(key)-1]], err = binary.ReadVarint(r)
		}
	}
	return t, err
}
