package disk

import (
	"errors"
	"io/fs"
	"slices"
	"strings"
)

// AppleDoublePrefix begins the name of a file in which macOS keeps the extended attributes of another
// file, in archives and on foreign file systems. Such a file is never empty.
const AppleDoublePrefix = "._"

// IsSystemFile reports whether an operating system adds files or directories with this name by itself.
func IsSystemFile(name string) bool {
	switch strings.ToLower(name) {
	case "lost+found",
		".ds_store", ".localized", "icon\r", "__macosx", ".apdisk", ".volumeicon.icns",
		".fseventsd", ".spotlight-v100", ".trashes", ".temporaryitems", ".documentrevisions-v100",
		"desktop.ini", "thumbs.db", "$recycle.bin", "system volume information":
		return true
	}
	return strings.HasPrefix(name, AppleDoublePrefix)
}

// volumeSnapshots is the directory in which some file servers show the snapshots of a volume.
const volumeSnapshots = ".snapshot"

// ListData returns the sorted names of the files and directories in dir, which need not exist. It leaves
// out what the operating system or a file server has added.
func ListData(fsys Tree, dir string) ([]string, error) {
	files, err := fsys.List(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	dirs, err := fsys.ListDirs(dir)
	names := slices.Concat(files, dirs)
	slices.Sort(names)
	return slices.DeleteFunc(names, func(name string) bool { return IsSystemFile(name) || name == volumeSnapshots }), err
}
