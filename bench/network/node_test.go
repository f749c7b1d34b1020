//go:build linux

package network

import (
	"context"
	"encoding/gob"
	"encoding/json"
	"io"
	"maps"
	"net"
	"os"
	"os/exec"
	"testing"

	"github.com/stretchr/testify/require"
	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"github.com/parley-go/parley/bench/internal/wan"
	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/server"
)

// nodeVariable tells a process of this test program to run a server.Server. It has nodeSettings in JSON.
const nodeVariable = "BENCH_NETWORK_NODE"

// nodeSettings are mostly fields of server.Config.
type nodeSettings struct {
	Name, Listen, Dir, Certificates string
	Seeds, Voters                   []string
	StartsCluster                   bool // no benchmark restarts this node
}

// nodeCommand returns the command of a node with the default settings.
func nodeCommand(t testing.TB, s *site, h *wan.Host) *exec.Cmd {
	settings := nodeSettings{Name: h.Name, Listen: peerAddress(h), Dir: s.path(h, "data"), Certificates: s.path(h, "certs")}
	settings.StartsCluster = h == s.Hosts[0]
	for _, peer := range s.Hosts {
		settings.Seeds = append(settings.Seeds, peerAddress(peer))
		settings.Voters = append(settings.Voters, peer.Name)
	}
	text, err := json.Marshal(settings)
	require.NoError(t, err)
	cmd := exec.Command(os.Args[0])
	cmd.Env = append(os.Environ(), nodeVariable+"="+string(text))
	return cmd
}

// runNode serves the client of etcd until the standard input is closed.
func runNode(text string) error {
	var s nodeSettings
	if err := json.Unmarshal([]byte(text), &s); err != nil {
		return err
	}
	node, err := server.Start(server.Config{
		Cluster: "bench", Name: s.Name, Listen: s.Listen, Seeds: s.Seeds, Voters: s.Voters, Dir: s.Dir, Certificates: s.Certificates,
		Raft: raft.Config{StateMachine: keyValues{}},
	})
	if err != nil {
		return err
	}
	if s.StartsCluster {
		if err := node.StartNewCluster(); err != nil {
			return err
		}
	}
	listener, err := net.Listen("tcp", clientAddress)
	if err != nil {
		return err
	}
	api := etcdAPI{node: node, name: s.Name}
	calls := grpc.NewServer()
	etcdserverpb.RegisterKVServer(calls, api)
	etcdserverpb.RegisterMaintenanceServer(calls, api)
	go func() {
		_, _ = io.Copy(io.Discard, os.Stdin)
		calls.Stop()
	}()
	return calls.Serve(listener)
}

// An etcdAPI answers the two calls of an etcdClient that BenchmarkServerPropose makes.
type etcdAPI struct {
	etcdserverpb.UnimplementedKVServer
	etcdserverpb.UnimplementedMaintenanceServer

	node *server.Server
	name string
}

func (a etcdAPI) Put(ctx context.Context, request *etcdserverpb.PutRequest) (*etcdserverpb.PutResponse, error) {
	command, err := proto.Marshal(request)
	if err != nil {
		return nil, err
	}
	if _, err := a.node.Propose(ctx, command); err != nil {
		return nil, err
	}
	return &etcdserverpb.PutResponse{Header: &etcdserverpb.ResponseHeader{}}, nil
}

// Status says only the term, and whether this node leads.
func (a etcdAPI) Status(context.Context, *etcdserverpb.StatusRequest) (*etcdserverpb.StatusResponse, error) {
	const self = 1
	status := a.node.Node.Status()
	response := &etcdserverpb.StatusResponse{Header: &etcdserverpb.ResponseHeader{MemberId: self}, RaftTerm: status.Term}
	if status.Leader == a.name {
		response.Leader = self
	}
	return response, nil
}

// keyValues is a raft.StateMachine whose commands are the requests of Put.
type keyValues map[string][]byte

func (m keyValues) Apply(commands []raft.Command) error {
	for _, c := range commands {
		var request etcdserverpb.PutRequest
		if err := proto.Unmarshal(c.Data, &request); err != nil {
			return err
		}
		m[string(request.Key)] = request.Value
	}
	return nil
}

func (m keyValues) Snapshot() (func(io.Writer) error, error) {
	state := maps.Clone(m)
	return func(w io.Writer) error { return gob.NewEncoder(w).Encode(state) }, nil
}

func (m keyValues) Restore(r io.Reader) error {
	clear(m)
	return gob.NewDecoder(r).Decode(&m)
}
