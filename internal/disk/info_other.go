//go:build !unix

package disk

import "io/fs"

func idOf(fs.FileInfo) ID { return ID{} }

func isUnlinked(fs.FileInfo) bool { return false }
