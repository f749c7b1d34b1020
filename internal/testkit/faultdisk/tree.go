package faultdisk

import (
	"path/filepath"
	"slices"
	"strings"
)

// ListDirs returns the names of the directories in a directory. Only those with files exist.
func (d *Disk) ListDirs(dir string) (names []string, err error) {
	const separator = string(filepath.Separator)
	for _, file := range d.Files() {
		below, inside := strings.CutPrefix(file, filepath.Clean(dir)+separator)
		if name, _, isDir := strings.Cut(below, separator); inside && isDir {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return slices.Compact(names), d.checkRunning()
}
