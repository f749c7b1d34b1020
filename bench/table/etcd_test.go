package table

import (
	"context"
	"fmt"
	"net"
	"net/url"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/server/v3/embed"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3client"
	"golang.org/x/sync/errgroup"
)

type etcdClient struct{ c *clientv3.Client }

func (m etcdClient) put(ctx context.Context, key, value string) error {
	_, err := m.c.Put(ctx, key, value)
	return err
}

func (m etcdClient) get(ctx context.Context, key string) (string, error) {
	return valueOf(m.c.Get(ctx, key))
}

func (m etcdClient) getLocal(ctx context.Context, key string) (string, error) {
	return valueOf(m.c.Get(ctx, key, clientv3.WithSerializable()))
}

func valueOf(r *clientv3.GetResponse, err error) (string, error) {
	if err != nil || len(r.Kvs) == 0 {
		return "", err
	}
	return string(r.Kvs[0].Value), nil
}

func (m etcdClient) scan(ctx context.Context, prefix string) (values []string, err error) {
	r, err := m.c.Get(ctx, prefix, clientv3.WithPrefix())
	if err != nil {
		return nil, err
	}
	for _, kv := range r.Kvs {
		values = append(values, string(kv.Value))
	}
	return values, nil
}

func (m etcdClient) update(ctx context.Context, key string, f func(string) string) error {
	r, err := m.c.Get(ctx, key)
	if err != nil {
		return err
	}
	for kvs := r.Kvs; ; {
		old, revision := "", int64(0)
		if len(kvs) > 0 {
			old, revision = string(kvs[0].Value), kvs[0].ModRevision
		}
		t, err := m.c.Txn(ctx).If(clientv3.Compare(clientv3.ModRevision(key), "=", revision)).
			Then(clientv3.OpPut(key, f(old))).Else(clientv3.OpGet(key)).Commit()
		if err != nil || t.Succeeded {
			return err
		}
		kvs = t.Responses[0].GetResponseRange().Kvs
	}
}

func (m etcdClient) watch(ctx context.Context, key string, ready, seen func()) {
	responses := m.c.Watch(ctx, key, clientv3.WithPrefix(), clientv3.WithCreatedNotify())
	for {
		select {
		case r, open := <-responses:
			if !open {
				return
			}
			if r.Created {
				ready()
			}
			for range r.Events {
				seen()
			}
		case <-ctx.Done(): // the in-process client can leave the channel open if many watches end at once
			return
		}
	}
}

func startEtcd(b testing.TB) (members []member) {
	var urls [6][]url.URL // for the peers, and then for the clients
	var listeners [6]net.Listener
	for i := range urls {
		listeners[i] = listen(b)
		urls[i] = []url.URL{{Scheme: "http", Host: listeners[i].Addr().String()}}
	}
	for _, l := range listeners {
		require.NoError(b, l.Close())
	}
	var all [3]*embed.Etcd
	var cluster []string
	for i := range all {
		cluster = append(cluster, fmt.Sprint("n", i, "=", urls[i][0].String()))
	}
	var starts errgroup.Group
	for i := range all {
		c := embed.NewConfig()
		c.Name, c.Dir, c.InitialCluster, c.LogLevel = fmt.Sprint("n", i), b.TempDir(), strings.Join(cluster, ","), "fatal"
		c.ListenPeerUrls, c.AdvertisePeerUrls, c.ListenClientUrls, c.AdvertiseClientUrls = urls[i], urls[i], urls[3+i], urls[3+i]
		starts.Go(func() (err error) {
			all[i], err = embed.StartEtcd(c)
			return err
		})
	}
	require.NoError(b, starts.Wait())
	var closing sync.WaitGroup // each Close waits a second for its peers
	b.Cleanup(closing.Wait)
	for i, e := range all {
		<-e.Server.ReadyNotify()
		client := v3client.New(e.Server)
		b.Cleanup(func() {
			go client.Close()   // it can block for the same reason as a watch
			e.Server.HardStop() // Close alone would wait for a transfer of the leadership
			closing.Go(e.Close)
		})
		if members = append(members, withJSON{etcdClient{client}}); e.Server.Leader() == e.Server.MemberID() {
			members[0], members[i] = members[i], members[0]
		}
	}
	return members
}
