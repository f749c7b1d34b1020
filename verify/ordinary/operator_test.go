package ordinary

import (
	"context"
	"encoding/json"
	"io"
	"log/slog"
	"math/rand/v2"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/transport/sim"
	"github.com/parley-go/parley/transport/tcp"
)

const (
	callTimeout = 5 * time.Second
	stepTimeout = 2 * time.Minute // for a probe or a membership change
	maxBackoff  = 2 * time.Second // the default of tcp.Config
)

var (
	nodeNames = []string{"n1", "n2", "n3", "n4", "n5"}
	noLog     = slog.New(slog.DiscardHandler)
)

// A cluster is a service with its model.
type cluster interface {
	// start starts a node with the data that it has. A node that is not among the members has none.
	start(name string, members []string) process
	// changeMembers asks the node via to add or remove a node. The list has the new members.
	changeMembers(ctx context.Context, via, name string, members []string) error
	// connect starts a client that is no member. The cluster has to be available until disconnect is called.
	connect(members []string) (disconnect func())
	// call makes a call on a node or on the client, and compares its result with the model.
	call(ctx context.Context, r *rand.Rand, name string) error
}

// A process is a running node.
type process struct {
	admin http.Handler
	stop  func()
}

// An operator follows the runbooks. No call on a running member or on the client may fail meanwhile.
type operator struct {
	world
	cluster    cluster
	settle     time.Duration // the wait that the runbook asks for after a start or a membership change
	members    []string
	running    map[string]process
	disconnect func()
}

// operate runs each operation at least once, between idle periods.
func operate(w world, c cluster, settle time.Duration) {
	o := &operator{world: w, cluster: c, settle: settle, members: nodeNames[:3], running: map[string]process{}}
	w.note("round trip %v", w.trip)
	defer o.stopAll()
	o.startAll()
	operations := []func(){o.rollingRestart, o.rollingRestart, o.fullStop, o.scale, o.scale, o.scale}
	for _, operation := range shuffled(w.random, operations) {
		o.makeCalls(oneOf(w.random, 0, 2, 10))
		operation()
		o.makeCalls(oneOf(w.random, 0, 0, 3))
		o.idle(oneOf(w.random, 0, 10*time.Second, between(w.random, 10*time.Second, 2*time.Minute)))
	}
	o.makeCalls(30)
}

func (o *operator) rollingRestart() {
	downtime := oneOf(o.random, 0, time.Second, 5*time.Second, 20*time.Second)
	for _, name := range shuffled(o.random, o.members) {
		o.whileCalling(without(o.members, name), func() {
			o.await(name, "/can-stop")
			o.stop(name)
			time.Sleep(downtime)
			o.start(name)
			o.await(name, "/readyz")
			time.Sleep(o.settle)
		})
	}
}

func (o *operator) fullStop() {
	o.stopAll()
	time.Sleep(oneOf(o.random, time.Second, 40*time.Second, 10*time.Hour, 30*day))
	o.startAll()
}

func (o *operator) scale() {
	if len(o.members) <= oneOf(o.random, 3, 3, 4) {
		o.grow()
	} else {
		o.shrink()
	}
}

func (o *operator) grow() {
	name := oneOf(o.random, without(nodeNames, o.members...)...)
	via := oneOf(o.random, o.members...)
	o.whileCalling(o.members, func() {
		o.start(name)
		time.Sleep(oneOf(o.random, 3*time.Second, 15*time.Second)) // until the members know its address
		o.members = append(slices.Clone(o.members), name)
		o.changeMembers(via, name)
		o.await(name, "/readyz")
		time.Sleep(o.settle)
	})
}

func (o *operator) shrink() {
	name := oneOf(o.random, o.members...)
	o.members = without(o.members, name)
	via := oneOf(o.random, o.members...)
	o.whileCalling(o.members, func() {
		o.changeMembers(via, name)
		time.Sleep(o.settle + oneOf(o.random, 0, 15*time.Second))
		o.stop(name)
	})
}

func (o *operator) changeMembers(via, name string) {
	o.note("change the members to %v on %s", o.members, via)
	ctx, cancel := context.WithTimeout(o.T().Context(), stepTimeout)
	defer cancel()
	require.NoError(o.T(), o.cluster.changeMembers(ctx, via, name, o.members))
}

// idle waits without calls. After half a minute, the status must have forgotten the last operation.
func (o *operator) idle(d time.Duration) {
	time.Sleep(d)
	if d < 30*time.Second {
		return
	}
	for _, name := range o.members {
		var status struct{ Problems []struct{ Kind, Text string } }
		require.NoError(o.T(), json.Unmarshal(o.get(name, "/v1/status").Body.Bytes(), &status))
		assert.Empty(o.T(), status.Problems, "on %s, after %v without calls", name, d)
	}
}

func (o *operator) start(name string) {
	o.note("start %s", name)
	o.running[name] = o.cluster.start(name, o.members)
}

func (o *operator) stop(name string) {
	o.note("stop %s", name)
	o.running[name].stop()
	delete(o.running, name)
}

func (o *operator) startAll() {
	for _, name := range shuffled(o.random, o.members) {
		o.start(name)
		time.Sleep(oneOf(o.random, 0, 0, 3*time.Second))
	}
	for _, name := range o.members {
		o.await(name, "/readyz")
	}
	o.disconnect = o.cluster.connect(o.members)
}

func (o *operator) stopAll() {
	if o.disconnect != nil {
		o.disconnect()
		o.disconnect = nil
	}
	for _, name := range shuffled(o.random, nodeNames) {
		if _, ok := o.running[name]; ok {
			o.stop(name)
		}
	}
}

func (o *operator) get(name, path string) *httptest.ResponseRecorder {
	response := httptest.NewRecorder()
	o.running[name].admin.ServeHTTP(response, httptest.NewRequest(http.MethodGet, "http://localhost"+path, nil))
	return response
}

// await polls a probe, as the command parley does with -wait.
func (o *operator) await(name, probe string) {
	for began := time.Now(); ; time.Sleep(250 * ms) {
		response := o.get(name, probe)
		if response.Code == http.StatusOK {
			return
		}
		require.Less(o.T(), time.Since(began), stepTimeout, "%s of %s: %s", probe, name, response.Body)
	}
}

func (o *operator) call(r *rand.Rand, nodes []string) {
	ctx, cancel := context.WithTimeout(o.T().Context(), callTimeout)
	defer cancel()
	name := oneOf(r, nodes...)
	if err := o.cluster.call(ctx, r, name); err != nil {
		o.T().Errorf("%v: a call on %s or the client: %v", o.Elapsed(), name, err)
	}
}

func (o *operator) makeCalls(count int) {
	for range count {
		o.call(o.random, o.members)
	}
}

// whileCalling runs a step, and meanwhile makes many, few or no calls, one at a time.
func (o *operator) whileCalling(nodes []string, step func()) {
	r := rand.New(rand.NewPCG(o.random.Uint64(), 0))
	pause := oneOf(r, 50*ms, time.Second, day)
	ctx, cancel := context.WithCancel(o.T().Context())
	var caller sync.WaitGroup
	defer caller.Wait()
	defer cancel()
	caller.Go(func() {
		for sleep(ctx, independent.pause(r, pause)) == nil {
			o.call(r, nodes)
		}
	})
	step()
}

// listen returns a TCP transport, whose pauses between dials matter in a restart.
func listen(machine *sim.Transport) *tcp.Transport {
	return must(tcp.Listen(machine.Local(), "", tcp.Config{
		Cluster: "ordinary", Plaintext: true, Logger: noLog,
		Listener: must(machine.Listen("tcp", ":7946")),
		Resolve:  func(name string) (string, error) { return name + ":7946", nil },
		Dial:     func(ctx context.Context, addr string) (net.Conn, error) { return machine.DialContext(ctx, "tcp", addr) },
	}))
}

func closeAll(t *testing.T, parts ...io.Closer) {
	for _, part := range parts {
		assert.NoError(t, part.Close())
	}
}

func sleep(ctx context.Context, d time.Duration) error {
	select {
	case <-time.After(d):
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

func without(names []string, excluded ...string) []string {
	return slices.DeleteFunc(slices.Clone(names), func(name string) bool { return slices.Contains(excluded, name) })
}

func shuffled[T any](r *rand.Rand, values []T) (result []T) {
	for _, i := range r.Perm(len(values)) {
		result = append(result, values[i])
	}
	return result
}
