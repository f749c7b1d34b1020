package disk

import "os"

// A Tree is an FS for logs that have directories inside of their own.
type Tree interface {
	FS
	// ListDirs returns the names of the directories in a directory, in order.
	ListDirs(dir string) ([]string, error)
}

// ListDirs returns the names of the directories in a directory.
func (OS) ListDirs(dir string) (names []string, err error) {
	entries, err := os.ReadDir(dir)
	for _, e := range entries {
		if e.IsDir() {
			names = append(names, e.Name())
		}
	}
	return names, err
}
