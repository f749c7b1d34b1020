//go:build unix

package pbft_test

import (
	"context"
	"encoding/binary"
	"net"
	"slices"
	"sync"
	"testing"
	"time"

	abci "github.com/cometbft/cometbft/abci/types"
	"github.com/cometbft/cometbft/config"
	"github.com/cometbft/cometbft/crypto/ed25519"
	"github.com/cometbft/cometbft/libs/log"
	"github.com/cometbft/cometbft/node"
	"github.com/cometbft/cometbft/p2p"
	"github.com/cometbft/cometbft/privval"
	"github.com/cometbft/cometbft/proxy"
	"github.com/cometbft/cometbft/types"
	"github.com/stretchr/testify/require"
)

// An application is the counter for CometBFT.
type application struct {
	abci.BaseApplication
	counter
	waiting sync.Map // from the number of a command to a channel
}

func (a *application) FinalizeBlock(_ context.Context, block *abci.FinalizeBlockRequest) (*abci.FinalizeBlockResponse, error) {
	results := make([]*abci.ExecTxResult, len(block.Txs))
	for i, tx := range block.Txs {
		results[i] = &abci.ExecTxResult{Data: a.next()}
		if done, ok := a.waiting.LoadAndDelete(binary.BigEndian.Uint64(tx)); ok {
			close(done.(chan struct{}))
		}
	}
	return &abci.FinalizeBlockResponse{TxResults: results}, nil
}

func cometConfig(b *testing.B) *config.Config {
	c := config.DefaultConfig().SetRoot(b.TempDir())
	config.EnsureRoot(c.RootDir)
	c.DBBackend, c.TxIndex.Indexer, c.RPC.ListenAddress = "memdb", "null", ""
	c.Mempool.Recheck = false
	c.P2P.PexReactor, c.P2P.AllowDuplicateIP, c.P2P.AddrBookStrict = false, true, false
	c.P2P.SendRate, c.P2P.RecvRate, c.P2P.FlushThrottleTimeout = 1<<40, 1<<40, time.Millisecond
	c.Consensus.TimeoutCommit, c.Consensus.PeerGossipSleepDuration = 0, 5*time.Millisecond
	c.Consensus.CreateEmptyBlocks = false

	free, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(b, err)
	defer free.Close()
	c.P2P.ListenAddress = "tcp://" + free.Addr().String()
	return c
}

func startCometBFT(b *testing.B) proposeFunc {
	genesis := &types.GenesisDoc{ChainID: "bench", GenesisTime: time.Now(), ConsensusParams: types.DefaultConsensusParams()}
	var configs []*config.Config
	var validators []*privval.FilePV
	for range members {
		c, key := cometConfig(b), ed25519.GenPrivKey()
		configs = append(configs, c)
		validators = append(validators, privval.NewFilePV(key, c.PrivValidatorKeyFile(), c.PrivValidatorStateFile()))
		genesis.Validators = append(genesis.Validators, types.GenesisValidator{PubKey: key.PubKey(), Power: 1})
	}
	var nodes []*node.Node
	var applications [members]application
	for i, c := range configs {
		require.NoError(b, genesis.SaveAs(c.GenesisFile()))
		n, err := node.NewNode(b.Context(), c, validators[i], &p2p.NodeKey{PrivKey: ed25519.GenPrivKey()}, proxy.NewLocalClientCreator(&applications[i]),
			node.DefaultGenesisDocProviderFunc(c), config.DefaultDBProvider, node.DefaultMetricsProvider(c.Instrumentation), log.NewNopLogger())
		require.NoError(b, err)
		require.NoError(b, n.Start())
		b.Cleanup(func() { n.Stop(); n.Wait() })
		for _, peer := range nodes {
			require.NoError(b, n.Switch().DialPeerWithAddress(peer.Switch().NetAddress()))
		}
		nodes = append(nodes, n)
	}
	require.Eventually(b, func() bool {
		return !slices.ContainsFunc(nodes, func(n *node.Node) bool { return n.BlockStore().Height() == 0 })
	}, time.Minute, 10*time.Millisecond)

	return func(ctx context.Context, command []byte) error {
		done := make(chan struct{})
		applications[0].waiting.Store(binary.BigEndian.Uint64(command), done)
		if _, err := nodes[0].Mempool().CheckTx(command, ""); err != nil {
			return err
		}
		select {
		case <-done:
			return nil
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}
