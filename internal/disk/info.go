package disk

import "os"

// An ID distinguishes the files and directories that exist at one time. It is zero on systems that
// do not tell it. Windows is one of them, but there a file that is open for writing keeps its name.
type ID struct{ Device, Number uint64 }

// Info describes a file or a directory.
type Info struct {
	ID   ID
	Size int64
}

// Stat describes what a name leads to. It follows symbolic links.
func (OS) Stat(name string) (Info, error) {
	info, err := os.Stat(name)
	if err != nil {
		return Info{}, err
	}
	return Info{ID: idOf(info), Size: info.Size()}, nil
}

func (f file) Unlinked() bool {
	info, err := f.Stat()
	return err == nil && isUnlinked(info)
}
