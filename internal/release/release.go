// Package release tells which version of this library is linked into the program.
package release

import (
	"runtime/debug"
	"sync"
)

const (
	module  = "github.com/parley-go/parley"
	unknown = "devel"
)

// version reads the build information once. constant: the program does not change
var version = sync.OnceValue(func() string {
	info, ok := debug.ReadBuildInfo()
	if !ok {
		return unknown
	}
	return versionIn(info)
})

// Version returns the version of the module, such as "v1.2.0". It returns "devel" if the go
// command has recorded none, as in a test or after a replace directive that names a directory.
func Version() string { return version() }

func versionIn(info *debug.BuildInfo) string {
	for _, m := range append([]*debug.Module{&info.Main}, info.Deps...) {
		if m.Path != module {
			continue
		}
		if m.Replace != nil {
			m = m.Replace
		}
		if m.Version != "" && m.Version != "(devel)" {
			return m.Version
		}
	}
	return unknown
}
