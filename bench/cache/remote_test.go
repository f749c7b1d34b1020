package cache_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"

	"github.com/golang/groupcache"
	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/bench/internal/processor"
	"github.com/parley-go/parley/cache"
	"github.com/parley-go/parley/transport/tcp"
)

// remoteKeys is small, because each attempt of a benchmark first reads them all over the network.
const remoteKeys = 256

// Every read goes to the owner over loopback, and is a hit there. Both nodes run in this process.
// groupcache has no TLS.
func BenchmarkHitOnTheOwner(b *testing.B) {
	for _, callers := range []int{1, 64} {
		for _, withTLS := range []bool{false, true} {
			name := fmt.Sprintf("callers=%d/tls=%t/impl=", callers, withTLS)
			b.Run(name+"parley", func(b *testing.B) { measureRemote(b, callers, startRemoteParley(b, withTLS)) })
			b.Run(name+"groupcache", func(b *testing.B) { measureRemote(b, callers, startRemoteGroup(b)) })
		}
	}
}

func measureRemote(b *testing.B, callers int, get getFunc) {
	keys := loadKeys(b, get, remoteKeys)
	before := processor.Time(b)
	readInParallel(b, callers, get, keys)
	b.ReportMetric(float64((processor.Time(b)-before).Microseconds())/float64(b.N), "cpu-µs/op")
}

// readInParallel gives each caller keys of its own, so that no two share a fetch.
func readInParallel(b *testing.B, callers int, get getFunc, keys []string) {
	b.ResetTimer()
	var all sync.WaitGroup
	for caller := range callers {
		all.Go(func() {
			for i := caller; i < b.N; i += callers {
				if err := get(keys[i%len(keys)]); err != nil {
					b.Error(err)
					return
				}
			}
		})
	}
	all.Wait()
}

func neverLoad(context.Context, string) ([]byte, error) {
	return nil, errors.New("the owner has not answered")
}

func startRemoteParley(b *testing.B, withTLS bool) getFunc {
	authority, err := tcp.NewAuthority()
	require.NoError(b, err)
	var owner *tcp.Transport
	listen := func(name string) *tcp.Transport {
		config := tcp.Config{Plaintext: !withTLS, Resolve: func(string) (string, error) { return owner.Addr().String(), nil }}
		if withTLS {
			credentials, err := authority.Issue(name)
			require.NoError(b, err)
			config.TLS, err = credentials.TLS()
			require.NoError(b, err)
		}
		t, err := tcp.Listen(name, "127.0.0.1:0", config)
		require.NoError(b, err)
		b.Cleanup(func() { t.Close() })
		return t
	}
	owner = listen("owner")
	startParley(b, cache.Config{Load: loadValue, Transport: owner, Members: []string{"owner"}})
	return startParley(b, cache.Config{Load: neverLoad, Transport: listen("reader"), Members: []string{"owner"}})
}

// A process can have only one pool of groupcache.
var pool = groupcache.NewHTTPPoolOpts("self", nil)

// startRemoteGroup makes two groups, and passes the requests of the reader's to the owner's. The
// owner's group is filled while the pool has no peers, so that it never asks one.
func startRemoteGroup(b *testing.B) getFunc {
	id := fmt.Sprint(rand.Uint64())
	loadKeys(b, startGroup("owner"+id, 64<<20, loadValue), remoteKeys)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		r.URL.Path = strings.Replace(r.URL.Path, "reader", "owner", 1)
		pool.ServeHTTP(w, r)
	}))
	connections := &http.Transport{MaxIdleConnsPerHost: 64}
	pool.Transport = func(context.Context) http.RoundTripper { return connections }
	pool.Set(server.URL)
	b.Cleanup(func() {
		pool.Set()
		server.Close()
	})
	return startGroup("reader"+id, 0, neverLoad)
}
