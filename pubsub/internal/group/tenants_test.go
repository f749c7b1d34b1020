package group

import (
	"flag"
	"math"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// With odd seeds, the consumers disagree on the separator, or have none.
func TestSimulationWithTenants(t *testing.T) {
	for _, seed := range seedRange(t, *seeds/2) {
		s := newSimulation(t, seed)
		s.separators = [][]string{{"/"}, {"/", "/", ":", "", ""}}[seed%2]
		s.run(1000)
		drain(t, s.state, s.now)
	}
}

// A linedMessage is a message outside of the window, with the tenant by which it was sorted.
type linedMessage struct {
	Message
	tenant uint32
}

// tenantModel is the part of a simulation that concerns tenants.
type tenantModel struct {
	separators []string // each request draws one
	separator  string   // by which the lines are sorted
	asked      bool
	lines      []linedMessage // of all tenants, in the order of their arrival
}

// tenantOf divides the four keys differently for each separator.
func (s *simulation) tenantOf(key uint64) uint32 {
	if s.separator == "/" {
		return uint32(1 + key%3)
	}
	return uint32(4 + key/2)
}

func (s *simulation) drawTenants(r *Request) {
	if len(s.separators) == 0 {
		return
	}
	if separator := s.separators[s.random.IntN(len(s.separators))]; separator != "" {
		r.Tenants, r.Fair = Tenants{separator, s.random.IntN(4)}, true
	}
}

func (s *simulation) serve(settings Tenants) {
	s.state.Serve(settings)
	if settings.Separator != "" && len(s.lines) == 0 {
		s.separator = settings.Separator
	}
	s.asked = settings.Separator != "" && settings.Separator == s.separator
}

func (s *simulation) sorts() bool { return s.asked || len(s.lines) > 0 }

func (s *simulation) sortDue(m Message) {
	offset, _ := s.state.NextDue(s.now)
	expect(s, "the due message", m.Offset, offset)
	s.state.SortDue(s.tenantOf(m.Key))
	s.lines = append(s.lines, linedMessage{m, s.tenantOf(m.Key)})
}

// prepareGrant carries out the actions that come before a delivery.
func (s *simulation) prepareGrant(r *Request) {
	for {
		if s.state.AnyLine() {
			s.state.ShareWindow(math.MaxInt)
		}
		action, m := s.state.Decide(s.now, r, func() bool { return false })
		switch action {
		case Enter:
			i := slices.IndexFunc(s.lines, func(l linedMessage) bool { return l.Offset == m.Offset })
			first := slices.IndexFunc(s.lines, func(l linedMessage) bool { return l.tenant == s.lines[i].tenant })
			expect(s, "the place of a message in its line", first, i)
			expect(s, "a message enters beside a revoked lease", false, s.anyRevoked())
			s.state.Enter(s.lines[i].Message)
			s.admit(s.lines[i].Message, s.lines[i].tenant)
			s.lines = slices.Delete(s.lines, i, i+1)
		case Assign:
			i := slices.IndexFunc(s.window, func(w *modelMessage) bool { return w.Offset == m.Offset })
			expect(s, "the tenant of a message that asks for one", 0, s.window[i].tenant)
			s.window[i].tenant = s.tenantOf(m.Key)
			s.state.Assign(m.Offset, s.window[i].tenant)
		default:
			return
		}
	}
}

func (s *simulation) anyRevoked() bool {
	return slices.ContainsFunc(s.window, func(m *modelMessage) bool { return m.revoked })
}

func (s *simulation) leasesOf(tenant uint32) (n int) {
	for _, m := range s.window {
		if m.tenant == tenant && m.consumer != 0 {
			n++
		}
	}
	return n
}

func (s *simulation) isAtLimit(r *Request, tenant uint32) bool {
	return tenant != 0 && r.Tenants.Limit > 0 && s.leasesOf(tenant) >= r.Tenants.Limit
}

// checkTurn checks that the tenant of a delivery is below its limit, and has the fewest leases among
// all tenants with work, or among those with first deliveries. next is nil if there is no delivery.
func (s *simulation) checkTurn(r *Request, next *modelMessage, free []*modelMessage) {
	fewest := [kinds]int{firstDelivery: math.MaxInt, repeat: math.MaxInt}
	for _, m := range free {
		k := firstDelivery
		if m.hasWaited && s.isFair {
			k = repeat
		}
		if m.tenant != 0 && m.Losses == 0 {
			fewest[k] = min(fewest[k], s.leasesOf(m.tenant))
		}
	}
	for _, l := range s.lines {
		fewest[firstDelivery] = min(fewest[firstDelivery], s.leasesOf(l.tenant))
		expect(s, "a line is held back", false, next == nil && !s.isAtLimit(r, l.tenant) && !s.state.Reserved(s.now, r))
	}
	if next == nil || next.Losses > 0 {
		return
	}
	expect(s, "a delivery lacks its tenant", false, s.sorts() && next.tenant == 0)
	expect(s, "a tenant exceeds its limit", false, s.isAtLimit(r, next.tenant))
	if leases := s.leasesOf(next.tenant); next.tenant != 0 {
		expect(s, "a tenant passes one with fewer leases", true, leases == fewest[firstDelivery] || leases == slices.Min(fewest[1:]))
	}
}

// mostWaiting returns how many messages of one tenant wait at most.
func (s *simulation) mostWaiting() int {
	var waiting [6]int
	var tenantOfKey [4]uint32
	var seen [4]bool
	for _, m := range s.window {
		if !seen[m.Key] {
			tenantOfKey[m.Key] = m.tenant
		}
		if seen[m.Key] = m.Key != 0; m.exhausted || m.consumer == 0 && m.until <= s.now {
			waiting[tenantOfKey[m.Key]]++
		}
	}
	for _, m := range s.backlog {
		waiting[tenantOfKey[m.Key]]++
	}
	for _, l := range s.lines {
		waiting[l.tenant]++
	}
	return slices.Max(waiting[1:])
}

// A tenant's repeats and first deliveries share its time, however many handlers the others leave to it.
func TestNeitherKindStarvesWithinATenant(t *testing.T) {
	for _, test := range []struct {
		name           string
		limit          int
		otherIsRepeats bool
	}{{"beside first deliveries", 0, false}, {"beside repeats", 0, true}, {"at its limit", 1, false}} {
		t.Run(test.name, func(t *testing.T) {
			const handlers, mixed, other = 8, 1, 3
			s := New(1, 1)
			r := &Request{Consumer: 1, Number: 1, Lease: math.MaxInt32, MaxDeliveries: 2, Fair: true, Tenants: Tenants{"/", test.limit}}
			s.Serve(r.Tenants)
			for i := range 4000 {
				s.Sort([]uint32{mixed, other}[i%2])
			}
			var running []uint64
			deliveries := map[bool]int{} // of the mixed tenant, by whether they fail
			for now := range int64(2000) {
				s.Report(100*now, r)
				for len(running) < handlers {
					s.ShareWindow(math.MaxInt)
					action, m := s.Decide(100*now, r, func() bool { return false })
					if action == Stop {
						break
					} else if action == Enter {
						s.Enter(m)
						continue
					}
					s.Grant(100*now, r)
					running = append(running, m.Offset)
				}
				offset := running[0]
				isMixed := offset%2 == 1
				fails := isMixed && offset < 40 || !isMixed && test.otherIsRepeats
				if isMixed && now > 200 {
					deliveries[fails]++
				}
				r.Reports, running = []Report{{LeaseID: LeaseID{offset, 1}, Outcome: Done}}, running[1:]
				if fails {
					r.Reports[0].Outcome = Postponed
				}
			}
			require.InDelta(t, 900, deliveries[true]+deliveries[false], 50, "the share of the tenant")
			require.InDelta(t, deliveries[true], deliveries[false], 50)
		})
	}
}

func TestLineBehindAFailingKeyLetsOtherTenantsPass(t *testing.T) {
	const failing, small = 1, 3
	s, r := New(1, 1), &Request{Consumer: 1, Number: 1, Lease: leaseLength, MaxDeliveries: 2}
	s.Add(1, 0)
	s.Hold(0, 1, math.MaxInt32, 1)
	s.Serve(Tenants{Separator: "/"})
	for range 3 * maxSearch {
		s.Sort(failing)
	}
	s.Sort(small)
	for searched := 0; ; searched++ {
		s.ShareWindow(math.MaxInt)
		_, m := s.Decide(0, r, func() bool { return false })
		if m.Offset == s.Next()-1 {
			require.Equal(t, maxSearch, searched)
			return
		}
		s.Enter(Message{Offset: m.Offset, Key: 1})
	}
}

var fullSize = flag.Bool("group.fullsize", false, "give a tenant its real number of places, which takes some seconds")

// An outage is a group whose consumer postpones each message.
type outage struct {
	*State
	request *Request
}

// deliver returns the offset of the next delivery, or 0 if there is none.
func (o outage) deliver(now int64) uint64 {
	for {
		o.ShareWindow(math.MaxInt)
		action, m := o.Decide(now, o.request, func() bool { return false })
		switch action {
		case Enter:
			o.Enter(m)
		case Grant:
			o.Grant(now, o.request)
			return m.Offset
		default:
			return 0
		}
	}
}

// postponeAll returns the number of deliveries.
func (o outage) postponeAll() (count int) {
	for offset := o.deliver(0); offset != 0; offset = o.deliver(0) {
		o.request.Reports = []Report{{LeaseID: LeaseID{offset, 1}, Outcome: Postponed, Delay: leaseLength}}
		o.Report(0, o.request)
		count++
	}
	return count
}

func (o outage) sort(tenant uint32, count int) {
	for range count {
		o.Sort(tenant)
	}
}

func (o outage) windowFull() bool {
	topic := Topic{
		End: o.Next(), HasRoom: true, Window: math.MaxInt,
		Time:   func(Message) time.Time { return time.Time{} },
		Tenant: func(Message) string { return "" },
	}
	return Summarize[uint64](o.State, 0, topic).WindowFull
}

func newOutage() outage {
	o := outage{New(1, 1), &Request{Consumer: 1, Number: 1, Lease: leaseLength, MaxDeliveries: 2, Fair: true, Tenants: Tenants{Separator: "/"}}}
	o.Serve(o.request.Tenants)
	return o
}

func TestTenantWithAllItsPlacesStopsAlone(t *testing.T) {
	const large, small = 1, 3
	o, jobs := newOutage(), maxItems+1
	if !*fullSize {
		o.tenants.most = 90
		jobs = 101
	}
	o.sort(large, jobs)
	require.Equal(t, jobs/10*9, o.postponeAll())
	require.True(t, o.windowFull())

	o.sort(small, 10)
	require.Equal(t, 10, o.postponeAll(), "the other tenant goes on")
	o.Settle(1)
	require.False(t, o.windowFull())
	require.Equal(t, 1, o.postponeAll(), "each free place moves the line")

	o.Report(leaseLength, &Request{Consumer: 1, Number: 1, Lease: leaseLength, Fair: true})
	require.EqualValues(t, 2, o.deliver(leaseLength), "the repeats of a stopped tenant run")
}

func TestTenantsBelowTheirPlacesAreNotShownAsStopped(t *testing.T) {
	o := newOutage()
	o.tenants.most = 90
	o.sort(1, 90)
	o.sort(3, 60)
	require.Equal(t, 150, o.postponeAll())
	o.sort(3, 1)
	require.False(t, o.windowFull())
}

// A tenant also divides its time between its line and its repeats, and then asks the line by itself.
func TestRepeatsOfAStoppedTenantLetNothingOutOfItsLine(t *testing.T) {
	o := newOutage()
	o.tenants.most = 9
	o.sort(1, 20)
	require.Equal(t, 9, o.postponeAll())
	o.Report(leaseLength, &Request{Consumer: 1, Number: 1, Lease: leaseLength, Fair: true})
	var offsets []uint64
	for now := range int64(10) {
		offsets = append(offsets, o.deliver(leaseLength+now))
	}
	require.Equal(t, []uint64{1, 2, 3, 4, 5, 6, 7, 8, 9, 0}, offsets)
}
