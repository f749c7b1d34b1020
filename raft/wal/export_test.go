package wal

import "github.com/parley-go/parley/internal/testkit/faultdisk"

// OpenOn opens a log on a simulated disk, with the smallest segments.
func OpenOn(d *faultdisk.Disk, dir string) (*Log, error) { return open(d, dir, small) }
