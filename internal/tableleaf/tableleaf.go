// Package tableleaf lets tests choose the size of the leaves in which raft/table keeps its rows. By default, writes
// join rows in a leaf only in a DB of many MiB, so tests would not reach that code. No result depends on the size.
package tableleaf

// Bytes is the size of a full leaf, as table.Config.MaxBytes counts it. With 0, it follows the size of the DB.
type Bytes int64

// Sizes are worth drawing: the default, leaves that split and merge all the time, and those of a large DB.
var Sizes = []Bytes{0, 600, 1500, 4 << 10}

// SetBytes sets the size for the state machine of a table.DB. Call it before the node starts.
func SetBytes(machine any, size Bytes) {
	machine.(interface{ SetLeafBytes(Bytes) }).SetLeafBytes(size)
}
