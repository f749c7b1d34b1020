//go:build !unix

package agetest

import "io/fs"

func allocatedSize(info fs.FileInfo) int64 { return info.Size() }
