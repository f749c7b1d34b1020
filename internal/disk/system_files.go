package disk

import "strings"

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
