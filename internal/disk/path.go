package disk

import (
	"fmt"
	"path/filepath"
	"runtime"
	"strings"
)

// A path such as current/../data, in which current is a symbolic link, has two meanings. The
// operating system follows the link before it goes up, whereas package filepath removes "current/..".

// CleanDir returns the directory in which filepath.Join puts the files of a store. The store must
// also list, sync and create that one. marker is a file that every such store has.
//
// It returns an error if dir leads through a link to a directory or a store that the clean path
// lacks, because a new, empty store would hide it.
func CleanDir(fsys FS, dir, marker string) (string, error) {
	if dir == "" { // filepath.Clean would make it the working directory
		return "", nil
	}
	clean := filepath.Clean(dir)
	if clean == dir {
		return dir, nil
	}
	if hides(fsys, clean, dir) || hides(fsys, filepath.Join(clean, marker), dir+"/"+marker) {
		return "", twoMeaningsError(dir)
	}
	return clean, nil
}

// DirOf is like filepath.Dir, but returns the directory in which the operating system looks for the file.
func DirOf(file string) string {
	const up = "/../"
	i := strings.LastIndex(file, up)
	if i < 0 || runtime.GOOS == "windows" { // Windows removes ".." before it follows links
		return filepath.Dir(file)
	}
	end := i + len(up)
	base, err := filepath.EvalSymlinks(file[:end])
	if err != nil { // the caller gets this error when it opens the file
		return filepath.Dir(file)
	}
	return filepath.Dir(filepath.Join(base, file[end:]))
}

// MakeDirOf creates and returns DirOf(file). It returns an error if only filepath.Dir(file) exists,
// because a new, empty store could hide one in that directory.
func MakeDirOf(file string) (string, error) {
	dir := DirOf(file)
	if clean := filepath.Dir(file); clean != dir && hides(OS{}, dir, clean) {
		return "", twoMeaningsError(file)
	}
	return dir, OS{}.MakeDir(dir)
}

// hides reports whether one path is missing while the other one exists.
func hides(fsys FS, path, other string) bool {
	if _, err := fsys.Stat(other); err != nil {
		return false
	}
	_, err := fsys.Stat(path)
	return isMissing(err)
}

func twoMeaningsError(path string) error {
	return fmt.Errorf(`%s has ".." after a symbolic link, so it can mean %s or a place behind the link: use a path without ".."`,
		path, filepath.Clean(path))
}
