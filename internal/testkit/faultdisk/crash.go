package faultdisk

import (
	"maps"
	"slices"
)

// Crash simulates a crash and a restart of the machine. Some of the changes that were not
// synced are lost. All files are closed and all locks released.
func (d *Disk) Crash() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.names = d.namesAfterCrash()
	d.durable = maps.Clone(d.names)
	d.pending = nil
	seen := map[*node]bool{}
	for _, name := range d.sortedNames() {
		n := d.names[name]
		if seen[n] {
			continue
		}
		seen[n] = true
		n.synced = d.contentAfterCrash(n)
		n.cache, n.unsynced = slices.Clone(n.synced), nil
	}
	d.restart()
}

// Kill simulates the end of the process. Nothing is lost, but all files are closed and
// all locks released.
func (d *Disk) Kill() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.restart()
}

func (d *Disk) restart() {
	d.restarts++
	d.down = false
	d.fault.crashIn = 0
	clear(d.locks)
}

// namesAfterCrash returns the names after a crash. Of the changes that were not synced,
// it keeps either a random prefix or a random subset.
func (d *Disk) namesAfterCrash() map[string]*node {
	names := maps.Clone(d.durable)
	first, any := d.rand.IntN(len(d.pending)+1), d.rand.IntN(2) == 0
	for i, c := range d.pending {
		if any && d.rand.IntN(2) == 0 || !any && i < first {
			c.apply(names)
		}
	}
	return names
}

// contentAfterCrash returns the contents of a file after a crash.
func (d *Disk) contentAfterCrash(n *node) []byte {
	left := slices.Clone(n.synced)
	switch d.rand.IntN(5) {
	case 0: // nothing that was not synced
		return left
	case 1: // everything
		return slices.Clone(n.cache)
	case 2: // the first writes, and a part of the next one
		k := d.rand.IntN(len(n.unsynced) + 1)
		for i, c := range n.unsynced[:min(k+1, len(n.unsynced))] {
			if i == k && len(c.data) > 0 {
				c.data = c.data[:d.rand.IntN(len(c.data))]
			}
			left = applyChange(left, c)
		}
		return left
	case 3: // each sector as it was at some time since the last sync
		return d.mixSectors(n, left, -1)
	default: // the same, and one of the sectors is incomplete
		if len(n.cache) == 0 {
			return left
		}
		return d.mixSectors(n, left, d.rand.IntN((len(n.cache)+sector-1)/sector))
	}
}

// mixSectors replaces each sector by its contents after some of the writes to it. Of the
// torn sector, it replaces only the beginning.
func (d *Disk) mixSectors(n *node, left []byte, torn int) []byte {
	old := slices.Clone(left)
	writes := map[int]int{} // number of writes to each sector
	for _, c := range n.unsynced {
		for s := int(c.at) / sector; len(c.data) > 0 && s <= (int(c.at)+len(c.data)-1)/sector; s++ {
			writes[s]++
		}
		if len(c.data) == 0 && d.rand.IntN(2) == 0 {
			left = applyChange(left, c)
		}
	}
	kept := map[int]int{}
	for _, s := range slices.Sorted(maps.Keys(writes)) {
		kept[s] = d.rand.IntN(writes[s] + 1)
	}
	for _, c := range n.unsynced {
		for s := int(c.at) / sector; len(c.data) > 0 && s <= (int(c.at)+len(c.data)-1)/sector; s++ {
			if kept[s]--; kept[s] < 0 {
				continue
			}
			from, to := max(int(c.at), s*sector), min(int(c.at)+len(c.data), (s+1)*sector)
			left = applyChange(left, change{at: int64(from), data: c.data[from-int(c.at) : to-int(c.at)]})
		}
	}
	if torn >= 0 && torn*sector < min(len(old), len(left)) {
		end := min((torn+1)*sector, len(old), len(left))
		at := torn*sector + d.rand.IntN(end-torn*sector)
		copy(left[at:end], old[at:end])
	}
	return left
}
