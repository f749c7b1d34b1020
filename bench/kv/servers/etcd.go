package servers

import (
	"encoding/json"
	"io"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
	"go.etcd.io/etcd/server/v3/embed"
)

// etcdVariable tells a process of this test program to run one etcd server. Its value is an Etcd in JSON.
const etcdVariable = "BENCH_ETCD_SERVER"

// Etcd describes one server of etcd. All other settings are the defaults.
type Etcd struct {
	Name, Dir          string
	ClientURL, PeerURL string
	Cluster            string // name=URL of each server, with commas
	Certificates       string // a folder as for tcp.LoadTLS, if the peers use mutual TLS
}

// Command returns a command that runs the server until its standard input is closed. It needs Main.
func (e Etcd) Command(t testing.TB) *exec.Cmd {
	settings, err := json.Marshal(e)
	require.NoError(t, err)
	cmd := exec.Command(os.Args[0])
	cmd.Env = append(os.Environ(), etcdVariable+"="+string(settings))
	return cmd
}

func runEtcd(settings string) error {
	var e Etcd
	if err := json.Unmarshal([]byte(settings), &e); err != nil {
		return err
	}
	config, err := e.config()
	if err != nil {
		return err
	}
	server, err := embed.StartEtcd(config)
	if err != nil {
		return err
	}
	defer server.Close()
	_, err = io.Copy(io.Discard, os.Stdin)
	return err
}

func (e Etcd) config() (*embed.Config, error) {
	clients, err := url.Parse(e.ClientURL)
	if err != nil {
		return nil, err
	}
	peers, err := url.Parse(e.PeerURL)
	if err != nil {
		return nil, err
	}
	config := embed.NewConfig()
	config.Name, config.Dir = e.Name, e.Dir
	config.ListenClientUrls, config.AdvertiseClientUrls = []url.URL{*clients}, []url.URL{*clients}
	config.ListenPeerUrls, config.AdvertisePeerUrls = []url.URL{*peers}, []url.URL{*peers}
	config.InitialCluster = e.Cluster
	config.LogLevel = "error"
	if e.Certificates != "" {
		config.PeerTLSInfo.ClientCertAuth = true
		config.PeerTLSInfo.TrustedCAFile = filepath.Join(e.Certificates, "authority.crt")
		config.PeerTLSInfo.CertFile = filepath.Join(e.Certificates, "node.crt")
		config.PeerTLSInfo.KeyFile = filepath.Join(e.Certificates, "node.key")
	}
	return config, nil
}
