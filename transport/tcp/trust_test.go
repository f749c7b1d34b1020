package tcp_test

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/retry"
	"github.com/parley-go/parley/transport"
	"github.com/parley-go/parley/transport/tcp"
)

const day = 24 * time.Hour

func TestCertificateOfAClientPermitsOnlyCalls(t *testing.T) {
	for name, allow := range map[string]func(string, string, bool) bool{
		"without Allow": nil, "with an Allow that accepts all": func(string, string, bool) bool { return true },
	} {
		t.Run(name, func(t *testing.T) {
			c := newCluster(t, mutualTLS)
			credentials, err := c.authority.IssueClient("web")
			require.NoError(t, err)
			config, err := credentials.TLS()
			require.NoError(t, err)
			var log strings.Builder
			node := c.join("node", tcp.Config{Allow: allow, Logger: slog.New(slog.NewTextHandler(&log, nil))})
			web := c.join("web", tcp.Config{TLS: config})
			handled := make(chan string, 10)
			for _, receiver := range []*tcp.Transport{node, web} {
				receiver.Receive("vote", func(from string, _ []byte) { handled <- from })
			}

			for _, body := range [][]byte{nil, make([]byte, 1<<20)} {
				for _, to := range []string{"node", "web"} { // a client gains nothing by using the receiver's name
					require.NoError(t, web.Send(to, "vote", body))
					_, err := web.Call(t.Context(), to, "echo", body)
					require.NoError(t, err)
				}
			}
			eventually(t, "all messages are denied", func() bool { return peerStats(node, "web").Denied == 2 && peerStats(web, "web").Denied == 2 })
			require.Empty(t, handled)
			require.NoError(t, call(t, node, "web"))
			require.NoError(t, node.Send("web", "vote", nil))
			require.Equal(t, "node", <-handled)
			require.NoError(t, web.Certificate().Problem)
			require.NoError(t, node.Close())
			require.Equal(t, 1, strings.Count(log.String(), "level=WARN"))
			require.Contains(t, log.String(), `peer=web service=vote error="the sender has the certificate of a client"`)
		})
	}
}

func TestOwnCertificateNeedNotBeTheFirst(t *testing.T) {
	c := newCluster(t, mutualTLS)
	config := issueTLS(t, c.authority, "a")
	config.Certificates = slices.Concat(issueTLS(t, c.authority, "www").Certificates, config.Certificates)
	given := slices.Clone(config.Certificates)
	a, b := c.join("a", tcp.Config{TLS: config}), c.join("b", tcp.Config{})
	require.NoError(t, call(t, b, "a"))
	require.NoError(t, call(t, a, "b"))
	require.NoError(t, a.Certificate().Problem)
	require.Equal(t, given, config.Certificates)
}

func TestAllowDecidesForEachCallAndMessage(t *testing.T) {
	withAndWithoutTLS(t, func(t *testing.T, c *cluster) {
		allow := func(peer, service string, oneWay bool) bool {
			return peer == "member" || service == "echo" && !oneWay || service == "done"
		}
		node := c.join("node", tcp.Config{Allow: allow})
		member, client := c.join("member", tcp.Config{}), c.join("client", tcp.Config{})
		handled := make(chan string, 10)
		node.Serve("secret", func(_ context.Context, from string, _ []byte) ([]byte, error) {
			handled <- from + " called"
			return nil, nil
		})
		for _, service := range []string{"echo", "done"} {
			node.Receive(service, func(from string, _ []byte) { handled <- from + " sent " + service })
		}

		for _, body := range [][]byte{nil, make([]byte, 1<<20)} {
			_, err := client.Call(t.Context(), "node", "secret", body)
			require.ErrorIs(t, err, transport.ErrDenied)
			require.EqualError(t, err, `transport: secret on node: permission denied for node "client"`)
			require.NoError(t, client.Send("node", "echo", body))
		}
		require.NoError(t, client.Send("node", "done", make([]byte, 1<<20))) // waits for both refused messages
		require.Equal(t, "client sent done", <-handled)
		require.NoError(t, call(t, client, "node"))
		for _, from := range []*tcp.Transport{member, node} {
			_, err := from.Call(t.Context(), "node", "secret", nil)
			require.NoError(t, err)
			require.Equal(t, from.Local()+" called", <-handled)
		}
		require.NoError(t, member.Send("node", "echo", nil))
		require.Equal(t, "member sent echo", <-handled)
		require.EqualValues(t, 4, peerStats(node, "client").Denied)
		require.EqualValues(t, 1, peerStats(node, "client").Connects)
		require.Zero(t, peerStats(node, "member").Denied)
	})
}

func TestDeniedCallIsNotRetried(t *testing.T) {
	c := newCluster(t, plain)
	node := c.join("node", tcp.Config{Allow: func(string, string, bool) bool { return false }})
	client := c.join("client", tcp.Config{})
	_, err := retry.Do(t.Context(), retry.Policy{}, func(ctx context.Context) ([]byte, error) {
		return client.Call(ctx, "node", "echo", nil)
	})
	require.ErrorIs(t, err, transport.ErrDenied)
	require.EqualValues(t, 1, peerStats(node, "client").Denied)
}

func TestNodesCanShareACertificate(t *testing.T) {
	c := newCluster(t, mutualTLS)
	shared := tcp.Config{
		TLS:        issueTLS(t, c.authority, "alerts.internal"),
		VerifyName: func(_ string, leaf *x509.Certificate) error { return leaf.VerifyHostname("alerts.internal") },
	}
	a, b := c.join("a", shared), c.join("b", shared)
	require.NoError(t, call(t, a, "b"))
	require.NoError(t, a.Certificate().Problem)
	name, err := a.Identify(t.Context(), b.Addr().String())
	require.NoError(t, err)
	require.Equal(t, "b", name)

	anyName := func(string, *x509.Certificate) error { return nil }
	foreign := issueTLS(t, newCluster(t, mutualTLS).authority, "alerts.internal")
	foreign.RootCAs, foreign.ClientCAs = shared.TLS.RootCAs, nil
	for name, config := range map[string]*tls.Config{"foreign": foreign, "other": issueTLS(t, c.authority, "other")} {
		node := c.join(name, tcp.Config{TLS: config, VerifyName: anyName})
		require.ErrorIs(t, call(t, node, "a"), transport.ErrUnreachable, name)
		require.ErrorIs(t, call(t, a, name), transport.ErrUnreachable, name)
	}
	require.ErrorContains(t, call(t, c.join("strict", tcp.Config{}), "a"), `does not carry the node name "a"`)
}

// writeCredentials writes the files of LoadTLS.
func writeCredentials(t *testing.T, dir string, authority *tcp.Authority, name string) {
	t.Helper()
	c, err := authority.Issue(name)
	require.NoError(t, err)
	for file, content := range map[string][]byte{"authority.crt": c.Authority, "node.crt": c.Certificate, "node.key": c.Key} {
		require.NoError(t, os.WriteFile(filepath.Join(dir, file), content, 0o600))
	}
}

// loadTLS returns a configuration from files, and their directory.
func loadTLS(t *testing.T, authority *tcp.Authority, name string) (*tls.Config, string) {
	t.Helper()
	dir := t.TempDir()
	writeCredentials(t, dir, authority, name)
	config, err := tcp.LoadTLS(dir, nil)
	require.NoError(t, err)
	return config, dir
}

func TestOpenConnectionsEndWithinKeepAliveWhenTrustEnds(t *testing.T) {
	for _, way := range []string{"VerifyConnection", "VerifyPeerCertificate", "VerifyName", "authority"} {
		t.Run(way, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var network pipeNetwork
				var withdrawn atomic.Bool
				c := newCluster(t, mutualTLS)
				refuse := func(callback string) error {
					if callback == way && withdrawn.Load() {
						return errors.New("withdrawn")
					}
					return nil
				}
				config, dir := loadTLS(t, c.authority, "node")
				config.VerifyConnection = func(tls.ConnectionState) error { return refuse("VerifyConnection") }
				config.VerifyPeerCertificate = func([][]byte, [][]*x509.Certificate) error { return refuse("VerifyPeerCertificate") }
				verifyName := func(string, *x509.Certificate) error { return refuse("VerifyName") }
				node := c.join("node", network.attach("node", tcp.Config{TLS: config, VerifyName: verifyName}))
				peer := c.join("peer", network.attach("peer", tcp.Config{}))
				require.NoError(t, call(t, peer, "node"))
				require.NoError(t, call(t, node, "peer"))
				time.Sleep(11 * time.Second)
				require.True(t, peerStats(node, "peer").Up)

				withdrawn.Store(true)
				if way == "authority" {
					writeCredentials(t, dir, newCluster(t, mutualTLS).authority, "node")
				}
				time.Sleep(5 * time.Second)
				require.False(t, peerStats(node, "peer").Up, "both connections have ended")
				require.Error(t, call(t, peer, "node"))
				require.Error(t, call(t, node, "peer"))
			})
		})
	}
}

func TestOpenConnectionsOutlastExpiryRenewalAndBrokenFiles(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var network pipeNetwork
		var later atomic.Int64
		c := newCluster(t, mutualTLS)
		files, dir := loadTLS(t, c.authority, "node")
		config := &tls.Config{GetConfigForClient: func(info *tls.ClientHelloInfo) (*tls.Config, error) {
			current, _ := files.GetConfigForClient(info)
			current = current.Clone()
			current.Time = func() time.Time { return time.Now().Add(time.Duration(later.Load())) }
			return current, nil
		}}
		node := c.join("node", network.attach("node", tcp.Config{TLS: config}))
		peer := c.join("peer", network.attach("peer", tcp.Config{}))
		for _, change := range []func(){
			func() {},
			func() { later.Store(int64(400 * day)) },
			func() { writeCredentials(t, dir, c.authority, "node") },
			func() { require.NoError(t, os.Remove(filepath.Join(dir, "node.key"))) },
		} {
			change()
			time.Sleep(11 * time.Second)
			require.NoError(t, call(t, peer, "node"))
			require.NoError(t, call(t, node, "peer"))
		}
		require.EqualValues(t, 2, peerStats(node, "peer").Connects)
	})
}

func TestOneFailedCheckEndsNoConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var network pipeNetwork
		var failsNext atomic.Bool
		c := newCluster(t, mutualTLS)
		config := issueTLS(t, c.authority, "node")
		config.VerifyConnection = func(tls.ConnectionState) error {
			if failsNext.Swap(false) {
				return errors.New("the list of withdrawn certificates is being written")
			}
			return nil
		}
		node := c.join("node", network.attach("node", tcp.Config{TLS: config}))
		peer := c.join("peer", network.attach("peer", tcp.Config{}))
		require.NoError(t, call(t, peer, "node"))
		for range 2 {
			failsNext.Store(true)
			time.Sleep(11 * time.Second)
			require.False(t, failsNext.Load())
			require.True(t, peerStats(node, "peer").Up)
		}
	})
}

func TestAcceptedConnectionIsVerifiedAgainWithItsOwnConfiguration(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var network pipeNetwork
		c := newCluster(t, mutualTLS)
		accepting := issueTLS(t, c.authority, "node")
		dialling := issueTLS(t, newCluster(t, mutualTLS).authority, "node")
		config := &tls.Config{GetConfigForClient: func(info *tls.ClientHelloInfo) (*tls.Config, error) {
			if info.Conn != nil {
				return accepting, nil
			}
			return dialling, nil
		}}
		node := c.join("node", network.attach("node", tcp.Config{TLS: config}))
		require.NoError(t, call(t, c.join("peer", network.attach("peer", tcp.Config{})), "node"))
		time.Sleep(11 * time.Second)
		require.True(t, peerStats(node, "peer").Up)
	})
}

func TestCertificateSaysWhatAPeerWould(t *testing.T) {
	synctest.Test(t, func(t *testing.T) { // the clock begins on 1 January 2000
		var network pipeNetwork
		c := newCluster(t, mutualTLS)
		config, dir := loadTLS(t, c.authority, "a")
		a := c.join("a", network.attach("a", tcp.Config{TLS: config}))
		check := func(problem string) tcp.CertificateStatus {
			t.Helper()
			status := a.Certificate()
			peer := c.listen("peer", network.attach("peer", tcp.Config{}))
			defer peer.Close()
			err := call(t, peer, "a")
			if problem == "" {
				require.NoError(t, status.Problem)
				require.NoError(t, err)
			} else {
				require.ErrorContains(t, status.Problem, problem)
				require.True(t, peerStats(peer, "a").Untrusted, "the error of the peer: %v", err)
			}
			require.Equal(t, strings.Contains(problem, "node name"), status.WrongName)
			return status
		}
		start := time.Now()
		status := check("")
		require.WithinDuration(t, start.Add(365*day), status.NotAfter, 0)
		require.WithinDuration(t, start.Add(3650*day), status.AuthorityNotAfter, 0)

		writeCredentials(t, dir, c.authority, "b")
		check(`the certificate of CN=b does not carry the node name "a"`)

		writeCredentials(t, dir, newCluster(t, mutualTLS).authority, "a")
		authority, _, err := c.authority.PEM()
		require.NoError(t, err)
		require.NoError(t, os.WriteFile(filepath.Join(dir, "authority.crt"), authority, 0o600))
		require.Zero(t, check("the authorities that this node trusts do not accept its certificate").AuthorityNotAfter)

		writeCredentials(t, dir, c.authority, "a")
		require.NoError(t, check("").ReloadError)
		require.NoError(t, os.Remove(filepath.Join(dir, "node.key")))
		require.ErrorIs(t, check("").ReloadError, os.ErrNotExist)

		time.Sleep(3600 * day)
		check("the certificate of this node expired at 2000-12-31T")
		check(", and the clock says 2009-") // a wrong clock looks the same
		writeCredentials(t, dir, c.authority, "a")
		require.NoError(t, check("").ReloadError)
		time.Sleep(51 * day)
		check("the certificate of the authority expired at 2009-12-29T00:00:00Z")
	})
}

func TestCertificateOfACallbackThatIsNotValidYet(t *testing.T) {
	c := newCluster(t, mutualTLS)
	config := uncheckedTLS(t, c.authority, "a")
	config.Time = func() time.Time { return time.Now().Add(-day) }
	status := c.listen("a", tcp.Config{TLS: config}).Certificate()
	require.ErrorContains(t, status.Problem, "is not valid before")
	require.True(t, config.Time().Before(status.NotBefore))
	require.Zero(t, newCluster(t, plain).listen("a", tcp.Config{}).Certificate())
}

func TestStatsSayWhoRefusedAConnection(t *testing.T) {
	c := newCluster(t, mutualTLS)
	a := c.join("a", tcp.Config{MinBackoff: time.Millisecond})
	strict := issueTLS(t, c.authority, "strict")
	strict.VerifyConnection = func(tls.ConnectionState) error { return errors.New("withdrawn") }
	c.join("strict", tcp.Config{TLS: strict})
	c.join("misnamed", tcp.Config{TLS: uncheckedTLS(t, c.authority, "other")})
	for name, want := range map[string][2]bool{"misnamed": {true, false}, "strict": {false, true}, "later": {}} {
		err := call(t, a, name)
		stats := peerStats(a, name)
		require.NotEmpty(t, stats.DialError)
		require.ErrorContains(t, err, stats.DialError)
		require.Equal(t, want, [2]bool{stats.Untrusted, stats.RefusedByPeer}, stats.DialError)
	}
	c.join("later", tcp.Config{})
	eventually(t, "the call succeeds", func() bool { return call(t, a, "later") == nil })
	require.Empty(t, peerStats(a, "later").DialError)
}
