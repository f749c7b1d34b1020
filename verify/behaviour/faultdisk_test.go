//go:build !at_474f0b2

package behaviour

import "github.com/parley-go/parley/internal/testkit/faultdisk"

var newFaultDisk = faultdisk.New
