package main

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"math"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// A client makes up to three attempts for a call, as OpenAI's clients do.
type client struct {
	patience   time.Duration // it hangs up after this time without a byte, as nginx does; default 10 min
	unstreamed bool
}

// call reports whether the whole answer has arrived. It repeats no answer that has begun.
func (c client) call(s *simulation, user int, prompt string, tokens int) bool {
	body, _ := json.Marshal(fakeRequest{[]fakeMessage{{"system", prompt}}, tokens, !c.unstreamed})
	for range 3 {
		w, err := c.attempt(s, user, body)
		if w.Code == http.StatusOK && w.Body.Len() > 0 || w.Header().Get("X-Should-Retry") == "false" {
			return err == nil && strings.Count(w.Body.String(), "*") == tokens
		}
		time.Sleep(time.Second)
	}
	return false
}

func (c client) attempt(s *simulation, user int, body []byte) (*watchedResponse, error) {
	ctx, hangUp := context.WithCancel(s.t.Context())
	defer hangUp()
	patience := cmp.Or(c.patience, 10*time.Minute)
	w := &watchedResponse{httptest.NewRecorder(), time.AfterFunc(patience, hangUp), patience}
	defer w.timer.Stop()
	r := httptest.NewRequestWithContext(ctx, http.MethodPost, gatewayURL+chatPath, bytes.NewReader(body))
	r.Header.Set("Authorization", "Bearer "+keyOf(user))
	return w, callHandler(s.proxy, w, r)
}

// A watchedResponse restarts its timer with each write.
type watchedResponse struct {
	*httptest.ResponseRecorder
	timer    *time.Timer
	patience time.Duration
}

func (w *watchedResponse) Write(p []byte) (int, error) {
	w.timer.Reset(w.patience)
	return w.ResponseRecorder.Write(p)
}

// A situation has four servers and 20 users. Its load is the share of the slots that the calls need.
type situation struct {
	client
	slots          int           // of each server; default 4
	prompts        int           // default 1
	maxTokens      int           // default no limit
	load, peak     float64       // the peak lasts from minute 2 to minute 5
	interval       time.Duration // between calls, instead of a load
	duration       time.Duration // default 20 min
	fault          fault         // of the server of the first prompt
	hung           bool          // that server never answers
	loading        time.Duration // no server answers before that
	perPrompt      time.Duration
	refuseIfFull   bool
	poison         http.Handler  // what each server does with the calls of one more user, who waits for 30 s
	poisonInterval time.Duration // between these calls
	oneKey         bool          // all calls have the key of that user, as behind a front end
	backup         bool
	roundRobin     bool
	flags          []string
	always         bool // also without -compare
}

// An outcome leaves the calls with the poison out.
type outcome struct {
	failed, atBackup float64 // percent of the calls
	wait             float64 // mean seconds for a slot and the prompt
}

const situationUsers = 20

// measure runs the situation as a subtest, and gives its outcome to check.
func (c situation) measure(t *testing.T, name string, check func(*testing.T, outcome)) {
	c.slots = cmp.Or(c.slots, 4)
	c.duration = cmp.Or(c.duration, 20*time.Minute)
	simulate(t, name, 4, c.fault, func(t *testing.T, s *simulation) {
		if !c.always && !*compare {
			t.Skip("needs -compare")
		}
		backup := c.start(s)
		var badUser sync.WaitGroup
		if c.poison != nil {
			badUser.Go(func() { c.offerPoison(s) })
		}
		calls, failed := c.offerCalls(s)
		badUser.Wait()
		time.Sleep(time.Hour) // for the last handlers
		_, atBackup := waitedFor(backup)
		seconds, served := waitedFor(append(s.servers, backup)...)
		o := outcome{100 * failed / calls, 100 * atBackup / calls, seconds / served}
		t.Logf("of %.0f calls, %.1f%% fail and %.1f%% go to the backup; they wait %.2f s", calls, o.failed, o.atBackup, o.wait)
		check(t, o)
	})
}

func waitedFor(servers ...*fakeServer) (seconds, requests float64) {
	for _, s := range servers {
		s.mu.Lock()
		seconds += s.waited.Seconds()
		requests += float64(s.requests)
		s.mu.Unlock()
	}
	return seconds, requests
}

func (c situation) start(s *simulation) (backup *fakeServer) {
	loaded := time.Now().Add(c.loading)
	for i, server := range s.servers {
		server.slots = make(chan struct{}, c.slots)
		server.refuseIfFull = c.refuseIfFull
		server.perPrompt = c.perPrompt
		server.tokensPerEvent = 150
		s.handlers[i] = ifPoisoned(c.poison, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if c.hung && server == s.broken {
				pause(r, time.Hour)
			}
			pause(r, time.Until(loaded))
			server.ServeHTTP(w, r)
		}))
	}
	backup = &fakeServer{perToken: 20 * time.Millisecond, tokensPerEvent: 150}
	flags := append(c.flags, "-tokens", "unlimited")
	if c.backup {
		flags = append(flags, "-backup", fmt.Sprint("http://", len(s.handlers)))
		s.handlers = append(s.handlers, ifPoisoned(c.poison, backup))
	}
	if c.roundRobin {
		s.startRoundRobin()
	} else {
		s.startGateway(situationUsers+1, flags...)
	}
	return backup
}

func (c situation) offerPoison(s *simulation) {
	random := newRandom()
	offer(random, 1/c.poisonInterval.Seconds(), c.duration, func() func() {
		prompt := fmt.Sprint("poison ", random.IntN(200))
		return func() { client{30 * time.Second, c.unstreamed}.call(s, situationUsers, prompt, 10) }
	})
}

func (c situation) drawTokens(random *rand.Rand) int {
	return min(drawTokens(random), cmp.Or(c.maxTokens, math.MaxInt))
}

func (c situation) meanTokens() (mean float64) {
	const samples = 100_000
	random := newRandom()
	for range samples {
		mean += float64(c.drawTokens(random)) / samples
	}
	return mean
}

// meanSeconds returns how long a call takes on a full server.
func (c situation) meanSeconds() float64 { return c.meanTokens() * 0.02 * float64(15+c.slots) / 16 }

func (c situation) offerCalls(s *simulation) (calls, failed float64) {
	highest := max(c.load, c.peak)
	perSecond := highest * float64(len(s.servers)*c.slots) / c.meanSeconds()
	if c.interval > 0 {
		perSecond = 1 / c.interval.Seconds()
	}
	var failures atomic.Int64
	random, start := newRandom(), time.Now()
	offer(random, perSecond, c.duration, func() func() {
		if minute := time.Since(start).Minutes(); (minute < 2 || minute >= 5) && random.Float64()*highest > c.load {
			return func() {}
		}
		calls++
		user, prompt, tokens := random.IntN(situationUsers), fmt.Sprint("Prefix ", random.IntN(max(c.prompts, 1))), c.drawTokens(random)
		if c.oneKey {
			user = situationUsers
		}
		return func() {
			if !c.call(s, user, prompt, tokens) {
				failures.Add(1)
			}
		}
	})
	return calls, float64(failures.Load())
}

func TestGoalFewCallsFailIfClientsGiveUpFirst(t *testing.T) {
	const patience = time.Minute - time.Millisecond // nginx starts its minute before the gateway does
	for name, c := range map[string]situation{
		"every 2 min":           {client: client{patience, true}, interval: 2 * time.Minute, duration: 24 * time.Hour, always: true},
		"every 2 min, streamed": {client: client{patience, false}, interval: 2 * time.Minute, duration: 24 * time.Hour},
		"every 10 s":            {client: client{patience, true}, interval: 10 * time.Second, duration: time.Hour, prompts: 200},
		"every 2 s":             {client: client{patience, true}, interval: 2 * time.Second, prompts: 200},
	} {
		c.hung = true
		c.maxTokens = 2000 // a longer answer outlasts the client on a healthy server, too
		c.measure(t, name, func(t *testing.T, o outcome) { require.LessOrEqual(t, o.failed, 2.0) })
		if *compare {
			c.roundRobin = true
			c.measure(t, name+", round robin", onlyLog)
		}
	}
}

func onlyLog(*testing.T, outcome) {}

// The lower the limit of an answer, the harder round robin is to beat. With 2,000 tokens, the mean
// ratio is about 1.2, and some seeds miss the goal. With 1,000, it is about 2, and is only logged.
func TestGoalServersWithOneSlotHaveShortQueues(t *testing.T) {
	for _, limit := range []int{1000, 2000, 4096} {
		c := situation{slots: 1, load: 0.3, maxTokens: limit, duration: 12 * time.Hour}
		var wait float64
		c.measure(t, fmt.Sprint(limit, " tokens"), func(t *testing.T, o outcome) {
			wait = o.wait
			require.Zero(t, o.failed)
		})
		c.roundRobin = true
		c.measure(t, fmt.Sprint(limit, " tokens, round robin"), func(t *testing.T, o outcome) {
			if limit > 1000 {
				require.LessOrEqual(t, wait, 1.3*o.wait)
			}
		})
	}
}

func TestGoalOneBadUserHarmsNoOther(t *testing.T) {
	fails := events(first, token, "1s", failure)
	for name, c := range map[string]situation{
		"streams fail":                  {load: 0.65, poison: fails, poisonInterval: time.Second / 2},
		"streams fail, with a backup":   {load: 0.65, poison: fails, poisonInterval: time.Second / 2, backup: true, always: true},
		"batch gives up, with a backup": {client: client{unstreamed: true}, load: 0.05, poison: events("1h"), poisonInterval: 10 * time.Second, backup: true},
	} {
		c.prompts = 200
		c.measure(t, name, func(t *testing.T, o outcome) {
			require.Zero(t, o.failed)
			require.Zero(t, o.atBackup)
		})
	}
	c := situation{load: 0.3, prompts: 200, fault: lateError, poison: fails, poisonInterval: time.Second / 2}
	c.measure(t, "beside a broken server", func(t *testing.T, o outcome) { require.LessOrEqual(t, o.failed, 3.0) })
}

// Bad calls are 25% to 40% of the key's calls.
func TestGoalOneBadUserHarmsFewWithTheSameKey(t *testing.T) {
	for name, c := range map[string]situation{
		"beside a broken server": {load: 0.3, fault: lateError},
		"with a backup":          {load: 0.5, backup: true},
	} {
		c.oneKey = true
		c.prompts = 200
		c.poison = events(first, token, "1s", failure)
		c.poisonInterval = 4 * time.Second
		c.duration = time.Hour
		c.flags = []string{"-streams", "1000"}
		c.measure(t, name, func(t *testing.T, o outcome) {
			require.LessOrEqual(t, o.failed, 6.0)
			require.LessOrEqual(t, o.atBackup, 3.0)
		})
	}
}

func TestGoalBackupServesOnlyThePeak(t *testing.T) {
	c := situation{load: 0.5, peak: 1.5, prompts: 200, refuseIfFull: true, backup: true, always: true}
	c.measure(t, "gateway", func(t *testing.T, o outcome) {
		require.Zero(t, o.failed)
		require.Positive(t, o.atBackup, "the servers must become full")
		require.LessOrEqual(t, o.atBackup, 20.0)
	})
}

func TestGoalSlowServersStayInUse(t *testing.T) {
	c := situation{client: client{patience: 30 * time.Second}, load: 0.5, peak: 1.5, prompts: 200}
	c.measure(t, "clients give up in a peak", func(t *testing.T, o outcome) { require.LessOrEqual(t, o.failed, 6.0) })
	c = situation{client: client{patience: 22 * time.Second}, load: 0.3, prompts: 200, loading: 50 * time.Second}
	c.measure(t, "the model loads", func(t *testing.T, o outcome) { require.LessOrEqual(t, o.failed, 1.0) })
	c = situation{client: client{12 * time.Second, true}, interval: 24 * time.Second, duration: 5 * time.Hour, backup: true, flags: []string{"-silence", "12s"}}
	c.measure(t, "28% of the answers outlast the client", func(t *testing.T, o outcome) { require.LessOrEqual(t, o.atBackup, 3.0) })
	c = situation{load: 0.5, peak: 2, prompts: 200, backup: true}
	c.measure(t, "clients queue in a peak", func(t *testing.T, o outcome) { require.Zero(t, o.failed) })
}

func TestGoalLoadFactorKeepsSlowPromptsInTheCache(t *testing.T) {
	c := situation{load: 0.1, prompts: 48, perPrompt: 30 * time.Second, duration: 2 * time.Hour}
	var wait float64
	c.measure(t, "default", func(_ *testing.T, o outcome) { wait = o.wait })
	c.flags = []string{"-load-factor", "3"}
	c.measure(t, "3", func(t *testing.T, o outcome) { require.Less(t, o.wait, wait*2/3) })
}
