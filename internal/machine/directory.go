package machine

import "github.com/parley-go/parley/internal/disk"

// A Directory is the place of a log. The log embeds it under an alias that is not exported, so
// that SpaceOf finds it.
type Directory struct {
	machine Machine
	path    string
}

// DirectoryOn returns a directory on m, which may be nil.
func DirectoryOn(m Machine, path string) Directory { return Directory{m, path} }

func (d Directory) space() (disk.Space, error) { return Of(d.machine).Space(d.path) }

// SpaceOf returns the space of the disk under a *wal.Log or a *pubsub.Log. It returns false for
// other stores, and if the operating system does not tell.
func SpaceOf(store any) (space disk.Space, ok bool) {
	dir, ok := store.(interface{ space() (disk.Space, error) })
	if !ok {
		return disk.Space{}, false
	}
	space, err := dir.space()
	return space, err == nil && space.Total > 0
}
