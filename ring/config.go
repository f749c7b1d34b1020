package ring

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/parley-go/parley/internal/binaryvalue"
	"github.com/parley-go/parley/internal/configtext"
	"github.com/parley-go/parley/internal/validate"
)

// Defaults and limits of a ring. The limits bound the memory that a mistyped number
// can take.
const (
	DefaultVirtualNodes = 128     // default of Config.VirtualNodes
	MaxVirtualNodes     = 1 << 16 // highest Config.VirtualNodes
	MaxWeight           = 1 << 10 // highest Node.Weight
	MaxNodes            = 1 << 20 // nodes of one ring
	MaxPoints           = 1 << 26 // sum of Weight times VirtualNodes over the nodes of one ring
)

// The errors of this package, to be matched with errors.Is.
var (
	// ErrNoNodes means that there is no node to choose from.
	ErrNoNodes = errors.New("ring: no nodes")
	// ErrDuplicate means that two nodes have the same name, or two ranges the same
	// start.
	ErrDuplicate = errors.New("ring: duplicate")
	// ErrInvalid means that a value is out of bounds. The text names the field, the
	// node if there is one, the value and the bounds.
	ErrInvalid = errors.New("ring: invalid")
	// ErrCorrupt means that data is not a valid encoding of the type that it was
	// decoded into.
	ErrCorrupt = errors.New("ring: corrupt encoding")
	// ErrNewerFormat means that data was encoded by a newer version of this module.
	// The data is valid, so keep it.
	ErrNewerFormat = binaryvalue.ErrNewerFormat
)

// Config configures a [Ring]. The zero value is a good default. Use the same Config
// in every process that has to agree on the owners of keys. Another VirtualNodes gives
// keys other owners. To change it, make a second Ring, and move the data with a [Plan].
type Config struct {
	// VirtualNodes is the number of points that a node of weight 1 has on the ring:
	// 1 to [MaxVirtualNodes], default [DefaultVirtualNodes]. More points spread
	// keys more evenly, and take more memory (12 to 16 bytes each) and time when
	// nodes change.
	VirtualNodes int
	// DisableSpaceCheck allows white space around the names and zones of nodes. Set
	// it if data is already placed by such names, because other names move keys.
	DisableSpaceCheck bool
}

// A Node is a member of a [Ring].
type Node struct {
	// Name identifies the node and decides where its points lie. It must not be
	// empty, and must not begin or end with white space.
	Name string
	// Zone is the part of your system that can fail as a whole, such as a rack or
	// an availability zone. [Ring.Owners] prefers nodes of different zones. Nodes
	// without a zone share the zone "". Two zones must not differ only in the white
	// space around them.
	//
	// Add a zone with all its nodes at once. If there are no more zones than
	// owners of a key, the only node of a zone gets every key. [NewPlan] and
	// [Snapshot.Spans] then take cubic time, which is seconds for 100 nodes.
	Zone string
	// Weight is the node's share of the keys relative to other nodes: 1 to
	// [MaxWeight], default 1. Raising it only moves keys to this node, and lowering
	// it only away from it.
	Weight int
}

func (c Config) withDefaults() (Config, error) {
	c.VirtualNodes = cmp.Or(c.VirtualNodes, DefaultVirtualNodes)
	check := validate.New(ErrInvalid, "Config")
	check.Field(c.VirtualNodes > 0 && c.VirtualNodes <= MaxVirtualNodes, "VirtualNodes", c.VirtualNodes,
		fmt.Sprintf("1 to %d", MaxVirtualNodes))
	return c, check.Err()
}

// normalize checks nodes and returns a copy, sorted by name and with weights filled
// in.
func normalize(nodes []Node, c Config) ([]Node, error) {
	if len(nodes) > MaxNodes {
		return nil, fmt.Errorf("%w: %d nodes: must be at most %d", ErrInvalid, len(nodes), MaxNodes)
	}
	sorted := slices.Clone(nodes)
	points := 0
	for i := range sorted {
		n := &sorted[i]
		if n.Name == "" {
			return nil, fmt.Errorf("%w: Node.Name of node %d is empty: look for a stray comma in the list of names", ErrInvalid, i)
		}
		n.Weight = cmp.Or(n.Weight, 1)
		if n.Weight < 0 || n.Weight > MaxWeight {
			return nil, fmt.Errorf("%w: Node.Weight of %q is %d: must be 1 to %d", ErrInvalid, n.Name, n.Weight, MaxWeight)
		}
		if points += n.Weight * c.VirtualNodes; points > MaxPoints {
			return nil, fmt.Errorf("%w: sum of Node.Weight times Config.VirtualNodes is %d up to %q: must be at most %d",
				ErrInvalid, points, n.Name, MaxPoints)
		}
	}
	slices.SortFunc(sorted, func(a, b Node) int { return cmp.Compare(a.Name, b.Name) })
	for i := 1; i < len(sorted); i++ {
		if sorted[i].Name == sorted[i-1].Name {
			return nil, fmt.Errorf("%w: node %q", ErrDuplicate, sorted[i].Name)
		}
	}
	if c.DisableSpaceCheck {
		return sorted, nil
	}
	return sorted, checkSpace(sorted)
}

// checkSpace returns an error for a name with white space around it, and for a zone that is
// written in two ways. The ring would take that for two zones, and could put all replicas of a
// key into it.
func checkSpace(nodes []Node) error {
	spellings := map[string]string{}
	for _, n := range nodes {
		if n.Name != configtext.Trim(n.Name) {
			return fmt.Errorf("%w: Node.Name %q begins or ends with white space", ErrInvalid, n.Name)
		}
		zone := configtext.Trim(n.Zone)
		if other, ok := spellings[zone]; !ok {
			spellings[zone] = n.Zone
		} else if other != n.Zone {
			return fmt.Errorf("%w: Node.Zone of %q is %q, which differs from the zone %q only in white space", ErrInvalid, n.Name, n.Zone, other)
		}
	}
	return nil
}
