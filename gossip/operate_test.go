package gossip_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/gossip"
	"github.com/parley-go/parley/internal/callerror"
	"github.com/parley-go/parley/transport"
	"github.com/parley-go/parley/transport/sim"
)

// A subnet gives the nodes of a simulation addresses, and has a DNS name for some of them.
type subnet struct {
	*sim.World
	mu        sync.Mutex
	names     map[string]string   // by address
	records   map[string][]string // by the name of the node that asks
	lookups   int
	lookupErr error
}

// An addressedNode reaches only nodes whose present address it knows, like transport/tcp.
type addressedNode struct {
	*sim.Transport
	subnet    *subnet
	addresses *gossip.Addresses
}

func (n addressedNode) Identify(_ context.Context, address string) (string, error) {
	n.subnet.mu.Lock()
	defer n.subnet.mu.Unlock()
	if name := n.subnet.names[address]; name != "" {
		return name, nil
	}
	return "", errors.New(address + " refuses connections")
}

func (n addressedNode) Send(to, service string, body []byte) error {
	address, _ := n.addresses.Resolve(to)
	if name, _ := n.Identify(n.Context(), address); name != to {
		return transport.ErrUnreachable
	}
	return n.Transport.Send(to, service, body)
}

func (s *subnet) start(name string) *gossip.Cluster {
	s.mu.Lock()
	s.names[name+":1"] = name
	s.mu.Unlock()
	node := addressedNode{s.Join(name), s, gossip.NewAddresses(nil)}
	return join(s.T(), node.Transport, func(c *gossip.Config) {
		c.Transport, c.Seeds = transport.Intercept(node, transport.Interceptors{}), nil
		c.Cluster, c.Addresses, c.Address = "test", node.addresses, name+":1"
		c.Discover = func(context.Context) ([]string, error) {
			s.mu.Lock()
			defer s.mu.Unlock()
			s.lookups++
			return s.records[name], s.lookupErr
		}
	})
}

// publish sets the records that some nodes get, and returns the number of look-ups since the last call.
func (s *subnet) publish(nodes, records string) (lookups int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for name := range strings.FieldsSeq(nodes) {
		s.records[name] = strings.Fields(records)
	}
	lookups, s.lookups = s.lookups, 0
	return lookups
}

func TestDiscoveryFormsOneCluster(t *testing.T) {
	sim.Seeds(t, 3, func(t *testing.T, seed uint64) {
		sim.Run(t, sim.Config{Seed: seed, Faults: sim.Faults{Drop: 0.02}}, func(w *sim.World) {
			t, s := w.T(), &subnet{World: w, names: map[string]string{}, records: map[string][]string{}}
			s.publish("a", "a:1 gone:1")
			a := s.start("a")
			time.Sleep(3 * time.Second)
			require.ErrorContains(t, a.CheckReady(t.Context()), "gone:1 refuses connections")
			s.publish("a b", "a:1")
			s.start("b")
			time.Sleep(3 * time.Second)
			require.NoError(t, a.CheckReady(t.Context()))

			s.publish("c d", "c:1") // outdated records start a second cluster
			c := s.start("c")
			require.NoError(t, c.Ready(t.Context()))
			s.start("d")
			time.Sleep(3 * time.Minute)
			require.Equal(t, []string{"c", "d"}, names(c))
			s.publish("a b c d", "a:1 b:1 c:1 d:1")
			time.Sleep(time.Minute + 5*time.Second)
			require.Equal(t, []string{"a", "b", "c", "d"}, names(c))
			require.LessOrEqual(t, s.publish("c x", "x:1"), 2*4)

			for _, name := range []string{"a", "b", "d"} {
				w.Crash(name)
			}
			s.start("x")
			time.Sleep(20 * time.Second)
			require.Contains(t, names(c), "x", "the survivor finds a new seed without the long pause")
		})
	})
}

func (s *subnet) failLookups(err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.lookupErr = err
}

func TestStatusShowsFailingDiscovery(t *testing.T) {
	sim.Run(t, sim.Config{}, func(w *sim.World) {
		t, s := w.T(), &subnet{World: w, names: map[string]string{}, records: map[string][]string{}}
		s.publish("a b", "a:1 b:1 gone:1")
		a := s.start("a")
		time.Sleep(3 * time.Second)
		require.False(t, a.Status().Joined)
		require.ErrorContains(t, a.Status().DiscoverErr, "b:1 refuses connections")

		s.start("b")
		time.Sleep(time.Minute)
		require.True(t, a.Status().Joined)
		require.NoError(t, a.Status().DiscoverErr, "one old record does not matter")

		noHost := errors.New("no such host")
		s.failLookups(noHost)
		time.Sleep(time.Minute + time.Second)
		require.ErrorIs(t, a.Status().DiscoverErr, noHost)
		text, err := json.Marshal(a.Status())
		require.NoError(t, err)
		require.Contains(t, string(text), `"DiscoverErr":"no such host"`)

		s.failLookups(nil)
		time.Sleep(6 * time.Second)
		require.NoError(t, a.Status().DiscoverErr)
	})
}

func TestNodeThatDiscoversNoAddressStartsNoCluster(t *testing.T) {
	sim.Run(t, sim.Config{}, func(w *sim.World) {
		t, s := w.T(), &subnet{World: w, names: map[string]string{}}
		a := s.start("a")
		time.Sleep(time.Minute)
		require.False(t, a.Status().Joined)
		require.ErrorContains(t, a.CheckReady(t.Context()), "no address was returned by Config.Discover")
	})
}

// A strayNode finds a node of another cluster at every address.
type strayNode struct{ *sim.Transport }

func (strayNode) Identify(_ context.Context, address string) (string, error) {
	return "", &callerror.OtherClusterError{Node: address}
}

func TestLastingFailureOfDiscoveryIsLoggedOnce(t *testing.T) {
	sim.Run(t, sim.Config{}, func(w *sim.World) {
		t, node := w.T(), w.Join("a")
		var logged strings.Builder
		a := join(t, node, func(c *gossip.Config) {
			c.Transport, c.Seeds = strayNode{node}, nil
			c.Cluster, c.Addresses, c.Address = "test", gossip.NewAddresses(nil), "a:1"
			c.Discover = func(context.Context) ([]string, error) { return []string{"b:1", "c:1", "d:1", "e:1"}, nil }
			c.Logger = slog.New(slog.NewTextHandler(&logged, nil))
		})
		time.Sleep(time.Minute)
		require.NoError(t, a.Close())
		require.Equal(t, 1, strings.Count(logged.String(), "no seed was found"))
		require.Contains(t, logged.String(), "belongs to another cluster")
	})
}

// A lonelyNode finds every address closed.
type lonelyNode struct{ *sim.Transport }

func (lonelyNode) Identify(_ context.Context, address string) (string, error) {
	return "", errors.New(address + " refuses the connection")
}

func TestSeedsThatStayDownGetFewLines(t *testing.T) {
	sim.Run(t, sim.Config{}, func(w *sim.World) {
		t, node := w.T(), w.Join("a")
		var logged strings.Builder
		a := join(t, node, func(c *gossip.Config) {
			c.Transport, c.Seeds = lonelyNode{node}, nil
			c.Cluster, c.Addresses, c.Address = "test", gossip.NewAddresses(nil), "a:1"
			c.Discover = func(context.Context) ([]string, error) { return []string{"b:1", "c:1", "d:1", "e:1"}, nil }
			c.Logger = slog.New(slog.NewTextHandler(&logged, nil))
		})
		time.Sleep(10 * time.Minute)
		require.NoError(t, a.Close())
		require.Contains(t, logged.String(), "refuses the connection")
		require.Less(t, strings.Count(logged.String(), "no seed was found"), 20)
	})
}

func TestLastingFailureOfDiscoveryIsLoggedAfterManyOthers(t *testing.T) {
	sim.Run(t, sim.Config{}, func(w *sim.World) {
		t, node, rounds := w.T(), w.Join("a"), 0
		var logged strings.Builder
		a := join(t, node, func(c *gossip.Config) {
			c.Transport, c.Seeds, c.Logger = lonelyNode{node}, nil, slog.New(slog.NewTextHandler(&logged, nil))
			c.Cluster, c.Addresses, c.Address = "test", gossip.NewAddresses(nil), "a:1"
			c.Discover = func(context.Context) ([]string, error) {
				rounds++
				return nil, fmt.Errorf("failure %d", min(rounds, 10))
			}
		})
		time.Sleep(10 * time.Minute)
		require.NoError(t, a.Close())
		require.Equal(t, 1, strings.Count(logged.String(), "failure 10"), logged.String())
	})
}

func TestPortZeroIsRefusedWhereNoNodeCouldAnswer(t *testing.T) {
	for name, test := range map[string]struct {
		config  gossip.Config
		refused bool
	}{
		"it joins through a seed":  {gossip.Config{Addresses: gossip.NewAddresses(map[string]string{"b": "host:1"})}, true},
		"it discovers its seeds":   {gossip.Config{Addresses: gossip.NewAddresses(nil), Discover: gossip.DNS("host:1")}, true},
		"it is a seed":             {gossip.Config{Addresses: gossip.NewAddresses(map[string]string{"a": "host:1", "b": "host:2"})}, false},
		"it starts the cluster":    {gossip.Config{Addresses: gossip.NewAddresses(nil)}, false},
		"no transport resolves it": {gossip.Config{Seeds: []string{"b"}}, false},
	} {
		sim.Run(t, sim.Config{}, func(w *sim.World) {
			t, config := w.T(), test.config
			config.Transport, config.Cluster, config.Address = w.Join("a"), "test", "host:0"
			cluster, err := gossip.Start(config)
			if test.refused {
				require.ErrorIs(t, err, gossip.ErrInvalid, name)
				require.ErrorContains(t, err, "a port other than 0", name)
				return
			}
			require.NoError(t, err, name)
			require.NoError(t, cluster.Close())
		})
	}
}

func TestDNSReadsListsAsTheyAreTyped(t *testing.T) {
	found, err := gossip.DNS(" 127.0.0.1:1, [::1]:2,\r\n", "127.0.0.2:3")(t.Context())
	require.NoError(t, err)
	require.Equal(t, []string{"127.0.0.1:1", "[::1]:2", "127.0.0.2:3"}, found)
	for _, wrong := range []string{"", ",", "host", ":7946", "host:0", "host:http", "a=host:1", "tcp://host:1", "::1:2"} {
		_, err := gossip.DNS(wrong)(t.Context())
		require.ErrorIs(t, err, gossip.ErrInvalid, wrong)
	}
}

func TestMistakesAreErrorsAtTheStart(t *testing.T) {
	sim.Run(t, sim.Config{}, func(w *sim.World) {
		t, node := w.T(), w.Join("a")
		_, err := gossip.Start(gossip.Config{Transport: node, Discover: gossip.DNS("host:1"), Address: ":1"})
		for _, field := range []string{"Transport", "Cluster", "Addresses", "Address is"} {
			require.ErrorContains(t, err, "Config."+field)
		}
		require.ErrorContains(t, err, "Unwrap")
		first := join(t, node)
		_, err = gossip.Start(gossip.Config{Transport: node})
		require.ErrorIs(t, err, gossip.ErrInvalid)
		require.ErrorContains(t, err, "Config.Service")
		require.NoError(t, first.Close())

		second := join(t, node, func(c *gossip.Config) {
			c.Addresses, c.Address, c.Cluster, c.Discover = gossip.NewAddresses(nil), "a:1", "test", gossip.DNS("no port")
			c.Transport = addressedNode{Transport: node}
		})
		require.ErrorIs(t, second.Ready(t.Context()), gossip.ErrInvalid)
		require.NoError(t, second.Close())

		join(t, node)
		b := join(t, w.Join("b"), func(c *gossip.Config) { c.Seeds = []string{" a\n", " b"} })
		require.NoError(t, b.Ready(t.Context()))
	})
}

func startMembers(w *sim.World, all ...string) map[string]*gossip.Cluster {
	clusters := map[string]*gossip.Cluster{}
	for _, name := range all {
		clusters[name] = join(w.T(), w.Join(name))
	}
	time.Sleep(3 * time.Second)
	return clusters
}

func TestViewsFollowTheMembersWithAValue(t *testing.T) {
	sim.Run(t, sim.Config{}, func(w *sim.World) {
		t, clusters := w.T(), startMembers(w, "a", "b", "c", "d", "e")
		got := make(chan []string)
		go func() {
			var views []string
			for view := range clusters["a"].Views(t.Context(), "http") {
				var text strings.Builder
				for _, m := range view {
					text.WriteString(m.Name + m.Value("http"))
				}
				views = append(views, text.String())
			}
			got <- views
		}()
		for _, step := range []func(){
			func() { require.NoError(t, clusters["b"].Set("http", "1")) },
			func() { require.NoError(t, clusters["c"].Set("http", "2")) },
			func() { require.NoError(t, clusters["d"].Set("other", "role")) },
			func() { w.Crash("c") },
			func() { w.Partition([]string{"a"}, []string{"b", "d", "e"}) },
			func() { require.True(t, clusters["a"].Status().Isolated) },
		} {
			step()
			time.Sleep(70 * time.Second)
		}
		require.NoError(t, clusters["a"].Close())
		require.Equal(t, []string{"", "b1", "b1c2", "b1"}, <-got)
	})
}

func TestForgetRemovesOnlyFailedMembers(t *testing.T) {
	sim.Run(t, sim.Config{}, func(w *sim.World) {
		t, clusters := w.T(), startMembers(w, "a", "b", "c", "d", "e")
		w.Partition([]string{"a", "b", "c"}, []string{"d", "e"})
		time.Sleep(20 * time.Second)
		for _, name := range []string{"a", "b", "typo"} {
			require.ErrorIs(t, clusters["a"].Forget(name), gossip.ErrInvalid)
		}
		require.NoError(t, clusters["a"].Forget("d"))
		for _, name := range []string{"a", "b"} {
			require.NoError(t, clusters["d"].Forget(name))
		}
		time.Sleep(time.Minute)
		require.Equal(t, []string{"e"}, clusters["c"].Status().Failed)
		require.ErrorContains(t, clusters["d"].CheckReady(t.Context()), "no quorum: this node sees 2 of 5")

		w.Heal()
		time.Sleep(time.Minute)
		for _, c := range clusters {
			require.Len(t, names(c), 5)
			require.NoError(t, c.CheckReady(t.Context()))
		}
	})
}

func TestTheSurvivorOfTwoGetsAQuorumFromTheOperator(t *testing.T) {
	for _, forget := range []bool{false, true} {
		sim.Run(t, sim.Config{}, func(w *sim.World) {
			t, a := w.T(), startMembers(w, "a", "b")["a"]
			w.Crash("b")
			time.Sleep(20 * time.Second)
			if forget {
				require.NoError(t, a.Forget("b"))
				require.Empty(t, a.Status().Failed)
			}
			require.False(t, a.HasQuorum())
			a.ResetQuorum()
			time.Sleep(time.Minute)
			require.True(t, a.HasQuorum())
		})
	}
}

func TestJSONLosesNothing(t *testing.T) {
	sim.Run(t, sim.Config{}, func(w *sim.World) {
		t, a := w.T(), startMembers(w, "a")["a"]
		require.NoError(t, a.Set("zone", "eu"))
		type row struct {
			gossip.Member
			Kind gossip.EventKind
		}
		text, err := json.Marshal(row{slices.Collect(a.Members())[0], gossip.Failed})
		require.NoError(t, err)
		var read row
		require.NoError(t, json.Unmarshal(text, &read))
		require.Equal(t, "a eu failed", fmt.Sprint(read.Name, " ", read.Value("zone"), " ", read.Kind))
		require.ErrorIs(t, json.Unmarshal([]byte(`"lost"`), &read.Kind), gossip.ErrInvalid)

		require.NoError(t, a.Close())
		text, err = json.Marshal(a.Status())
		require.NoError(t, err)
		require.Contains(t, string(text), `"Err":"gossip: closed"`)
	})
}

func TestAMemberThatHasLeftReturnsWhileTheSeedIsDown(t *testing.T) {
	sim.Run(t, sim.Config{}, func(w *sim.World) {
		t, clusters := w.T(), startMembers(w, "a", "b", "c", "d")
		w.Crash("a")
		require.NoError(t, clusters["b"].Leave(t.Context()))
		w.Crash("b")
		time.Sleep(10 * time.Second)
		b := join(t, w.Restart("b", nil))
		time.Sleep(10 * time.Second)
		require.Equal(t, []string{"b", "c", "d"}, names(b))
	})
}

func TestViewsDropAForgottenMember(t *testing.T) {
	sim.Run(t, sim.Config{}, func(w *sim.World) {
		t, a := w.T(), startMembers(w, "a", "b")["a"]
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		var sizes []int
		for view := range a.Views(ctx, "") {
			sizes = append(sizes, len(view))
			if len(sizes) == 1 {
				w.Crash("b")
				time.Sleep(20 * time.Second)
				require.NoError(t, a.Forget("b"))
			}
		}
		require.Equal(t, []int{2, 1}, sizes)
		require.False(t, a.HasQuorum())
	})
}

func TestReadySaysWhyOneOfSeveralSeedsWaits(t *testing.T) {
	for name, test := range map[string]struct {
		config      gossip.Config
		needsSecond bool
	}{
		"one of two seeds":     {gossip.Config{Seeds: []string{"a", "b"}}, true},
		"no seed itself":       {gossip.Config{Seeds: []string{"b", "c"}}, false},
		"waits for MinMembers": {gossip.Config{Seeds: []string{"a"}, MinMembers: 2}, false},
	} {
		t.Run(name, func(t *testing.T) {
			deploy(t, sim.Config{}, func(t *testing.T, d *deployment) {
				d.config = test.config
				d.config.SurviveAlone = true // which starts no node alone
				d.start("a")
				ctx, cancel := context.WithTimeout(t.Context(), 15*time.Second)
				defer cancel()
				err := d.pods["a"].Ready(ctx)
				require.ErrorIs(t, err, context.DeadlineExceeded)
				require.Equal(t, test.needsSecond, strings.Contains(err.Error(), "needs a second node"), err)
			})
		})
	}
}
