package callerror

import "fmt"

// An OtherClusterError says that a transport has refused a node, because it belongs to another cluster.
type OtherClusterError struct {
	Node, Cluster       string // of the refused node
	Local, LocalCluster string // of the node that refuses
}

// Error names both nodes and their clusters.
func (e *OtherClusterError) Error() string {
	return fmt.Sprintf("node %q belongs to another cluster, %q, and node %q to %q", e.Node, e.Cluster, e.Local, e.LocalCluster)
}
