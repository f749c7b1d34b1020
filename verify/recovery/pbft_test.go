package recovery

import (
	"crypto/ed25519"
	"fmt"

	"github.com/parley-go/parley/pbft"
)

var replicas = []string{"a", "b", "c", "d"}

func privateKey(name string) ed25519.PrivateKey {
	return ed25519.NewKeyFromSeed(fmt.Appendf(nil, "%32s", name))
}

func publicKeys(names ...string) map[string]ed25519.PublicKey {
	keys := map[string]ed25519.PublicKey{}
	for _, name := range names {
		keys[name] = privateKey(name).Public().(ed25519.PublicKey)
	}
	return keys
}

func pbftGroup() pbft.Group {
	return pbft.Group{Name: "orders", Members: publicKeys(replicas...), Clients: publicKeys(clientName)}
}

func pbftNodePropose(n *node) call {
	config := pbft.Config{Group: pbftGroup(), Key: privateKey(n.name), Transport: n.listen(), Storage: n.openWAL(), StateMachine: constantMachine{}}
	return withOrder(closeAtStop(n, must(pbft.Start(config))).Propose)
}

func pbftClientPropose(n *node) call {
	return withOrder(closeAtStop(n, must(pbft.Connect(n.listen(), pbftGroup(), privateKey(n.name)))).Propose)
}
