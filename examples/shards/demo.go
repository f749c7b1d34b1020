package main

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/parley-go/parley/examples/internal/process"
)

const keysPerStep = 100

// A demoCluster has a process for each node.
type demoCluster struct {
	out     io.Writer
	dir     string
	seeds   string
	nodes   map[string]*demoNode
	running []string // the names of the nodes that get requests
	keys    int      // written so far
	client  http.Client
}

type demoNode struct {
	listen, http, admin string
	process             *process.Process // nil before the start
}

func demo(ctx context.Context, out io.Writer) (err error) {
	ctx, cancel := context.WithTimeout(ctx, 3*time.Minute)
	defer cancel()
	c := &demoCluster{out: out, nodes: map[string]*demoNode{}, client: http.Client{Transport: &http.Transport{}}}
	defer c.client.CloseIdleConnections()
	if c.dir, err = os.MkdirTemp("", "shards"); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(c.dir)) }()
	addresses, err := process.FreeAddresses(3 * 6)
	if err != nil {
		return err
	}
	for i, name := range []string{"a", "b", "c", "d", "e", "f"} {
		c.nodes[name] = &demoNode{listen: addresses[i], http: addresses[6+i], admin: addresses[12+i]}
		defer func() { c.nodes[name].process.Kill() }()
	}
	c.seeds = strings.Join(addresses[:6], ",")
	if err := os.Setenv("PARLEY_TOKEN", rand.Text()); err != nil { // the nodes inherit it
		return err
	}
	for _, step := range []func(context.Context) error{c.startFive, c.loseOne, c.replaceIt} {
		if err := step(ctx); err != nil {
			return errors.Join(err, c.lastLogLines())
		}
	}
	fmt.Fprintf(out, "OK: all %d keys have three copies again, and each node has answered for each key.\n", c.keys)
	return nil
}

func (c *demoCluster) startFive(ctx context.Context) error {
	fmt.Fprintf(c.out, "Five nodes start %d shards with %d copies each. Clients write %d keys, through all nodes.\n", shardCount, copies, keysPerStep)
	if err := c.start("a", "b", "c", "d", "e"); err != nil {
		return err
	}
	if err := process.Run("serve", "-init-cluster", filepath.Join(c.dir, "a")); err != nil { // as an operator does, once
		return err
	}
	if err := c.writeKeys(ctx); err != nil {
		return err
	}
	return c.showWhenSettled(ctx, "a", "b", "c", "d", "e")
}

func (c *demoCluster) loseOne(ctx context.Context) error {
	fmt.Fprintf(c.out, "Node c is killed. Its shards go on with two copies, and clients write %d more keys.\n", keysPerStep)
	c.nodes["c"].process.Kill()
	c.running = []string{"a", "b", "d", "e"}
	if err := c.writeKeys(ctx); err != nil {
		return err
	}
	lists, err := c.listShards(ctx)
	if err != nil {
		return err
	}
	c.show(lists)
	return nil
}

func (c *demoCluster) replaceIt(ctx context.Context) error {
	fmt.Fprintln(c.out, "An operator removes c and adds f. The leaders copy the shards of c to f, and hand some over. The writes go on.")
	if err := c.start("f"); err != nil {
		return err
	}
	for _, change := range []struct{ action, group, node string }{
		{"remove", "state", "c"}, {"remove", "lease", "c"}, {"add", "state", "f"}, {"add", "lease", "f"},
	} {
		url := "http://" + c.nodes["a"].admin + "/v1/members/" + change.action
		body := fmt.Sprintf(`{"part": %q, "name": %q}`, change.group, change.node)
		if _, err := c.send(ctx, http.MethodPost, url, body); err != nil {
			return err
		}
	}
	if err := c.writeKeys(ctx); err != nil {
		return err
	}
	if err := c.showWhenSettled(ctx, "a", "b", "f", "d", "e"); err != nil {
		return err
	}
	return c.readKeys(ctx)
}

func (c *demoCluster) start(names ...string) (err error) {
	for _, name := range names {
		n := c.nodes[name]
		n.process, err = process.StartWithLog(filepath.Join(c.dir, name+".log"), "serve", "-name", name, "-voters", "a,b,c,d,e",
			"-seeds", c.seeds, "-listen", n.listen, "-http", n.http, "-admin", n.admin, "-dir", filepath.Join(c.dir, name), "-plaintext")
		if err != nil {
			return err
		}
		c.running = append(c.running, name)
	}
	return nil
}

func keyOf(i int) string   { return fmt.Sprint("key-", i) }
func valueOf(i int) string { return fmt.Sprint("value-", i) }

func (c *demoCluster) keyURL(node string, i int) string {
	return "http://" + c.nodes[node].http + "/keys/" + keyOf(i)
}

// writeKeys writes further keys, each through another node.
func (c *demoCluster) writeKeys(ctx context.Context) error {
	var clients errgroup.Group
	clients.SetLimit(16)
	for i := c.keys; i < c.keys+keysPerStep; i++ {
		clients.Go(func() error {
			_, err := c.send(ctx, http.MethodPut, c.keyURL(c.running[i%len(c.running)], i), valueOf(i))
			return err
		})
	}
	c.keys += keysPerStep
	return clients.Wait()
}

// readKeys reads every key through every node.
func (c *demoCluster) readKeys(ctx context.Context) error {
	var clients errgroup.Group
	for _, node := range c.running {
		clients.Go(func() error {
			for i := range c.keys {
				value, err := c.send(ctx, http.MethodGet, c.keyURL(node, i), "")
				if err != nil {
					return err
				}
				if value != valueOf(i) {
					return fmt.Errorf("%s answers %q for %s", node, value, keyOf(i))
				}
			}
			return nil
		})
	}
	return clients.Wait()
}

// showWhenSettled waits until each node has all keys of exactly its shards, with the planned voters and leaders.
func (c *demoCluster) showWhenSettled(ctx context.Context, nodes ...string) error {
	owners, err := place(nodes)
	if err != nil {
		return err
	}
	var keys [shardCount]int
	for i := range c.keys {
		keys[shardOf(keyOf(i))]++
	}
	want := map[string][]shardInfo{}
	for shard, names := range owners {
		for _, name := range names {
			want[name] = append(want[name], shardInfo{shard, names[0], slices.Sorted(slices.Values(names)), keys[shard]})
		}
	}
	for {
		lists, err := c.listShards(ctx)
		if err != nil {
			return err
		}
		if fmt.Sprint(lists) == fmt.Sprint(want) {
			c.show(lists)
			return nil
		}
		if !sleep(ctx, period) {
			return fmt.Errorf("the shards are %v instead of %v", lists, want)
		}
	}
}

func (c *demoCluster) listShards(ctx context.Context) (map[string][]shardInfo, error) {
	lists := map[string][]shardInfo{}
	for _, name := range c.running {
		body, err := c.send(ctx, http.MethodGet, "http://"+c.nodes[name].http+"/shards", "")
		if err != nil {
			return nil, err
		}
		var list []shardInfo
		if err := json.Unmarshal([]byte(body), &list); err != nil {
			return nil, err
		}
		lists[name] = list
	}
	return lists, nil
}

func (c *demoCluster) show(lists map[string][]shardInfo) {
	for _, name := range slices.Sorted(maps.Keys(lists)) {
		led, keys := 0, 0
		for _, shard := range lists[name] {
			keys += shard.Keys
			if shard.Leader == name {
				led++
			}
		}
		fmt.Fprintf(c.out, "  %s has %2d shards, leads %d, and holds %d of %d keys\n", name, len(lists[name]), led, keys, c.keys)
	}
}

// send repeats a request while the node starts or a group has no leader. That is safe here, because each key
// gets only one value.
func (c *demoCluster) send(ctx context.Context, method, url, body string) (string, error) {
	for {
		status, answer, err := c.sendOnce(ctx, method, url, body)
		if err == nil && status == http.StatusOK {
			return answer, nil
		}
		if err == nil {
			err = fmt.Errorf("%s %s: status %d: %s", method, url, status, answer)
		}
		mayPass := status == 0 || status == http.StatusConflict || status >= http.StatusInternalServerError
		if !mayPass || !sleep(ctx, 50*time.Millisecond) {
			return "", err
		}
	}
}

func (c *demoCluster) sendOnce(ctx context.Context, method, url, body string) (status int, answer string, err error) {
	request, err := http.NewRequestWithContext(ctx, method, url, strings.NewReader(body))
	if err != nil {
		return 0, "", err
	}
	if method == http.MethodPost { // to the status page
		request.Header.Set("Authorization", "Bearer "+os.Getenv("PARLEY_TOKEN"))
		request.Header.Set("Content-Type", "application/json")
	}
	response, err := c.client.Do(request)
	if err != nil {
		return 0, "", err
	}
	defer response.Body.Close()
	data, err := io.ReadAll(response.Body)
	if err != nil {
		return 0, "", err
	}
	return response.StatusCode, string(data), nil
}

// lastLogLines returns the ends of the logs, which are deleted with the demo.
func (c *demoCluster) lastLogLines() (err error) {
	for _, name := range c.running {
		log, _ := os.ReadFile(filepath.Join(c.dir, name+".log")) // a node without a log adds nothing
		lines := strings.SplitAfter(string(log), "\n")
		err = errors.Join(err, fmt.Errorf("the log of %s ends with:\n%s", name, strings.Join(lines[max(0, len(lines)-10):], "")))
	}
	return err
}
