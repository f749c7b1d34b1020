// Package release tells which version of this library is linked into the program.
package release

import (
	"runtime/debug"
	"strings"
	"sync"
)

const (
	module  = "github.com/parley-go/parley"
	unknown = "devel"
)

// version reads the build information once.
var version = sync.OnceValue(func() string {
	info, ok := debug.ReadBuildInfo()
	if !ok {
		return unknown
	}
	return versionIn(info)
})

// Version returns the version of the module, such as "v1.2.0", or else the commit of the clone in
// which the program was built. It returns "devel" if the go command has recorded neither, as in a
// test or after a replace directive that names a directory.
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
	return commitIn(info)
}

// commitIn returns the commit of a program of this repository. That of another program says nothing
// about the library.
func commitIn(info *debug.BuildInfo) string {
	if !strings.HasPrefix(info.Main.Path+"/", module+"/") {
		return unknown
	}
	settings := map[string]string{}
	for _, s := range info.Settings {
		settings[s.Key] = s.Value
	}
	commit := settings["vcs.revision"]
	if commit == "" {
		return unknown
	}
	commit = commit[:min(len(commit), 12)] // as in a pseudo-version
	if settings["vcs.modified"] == "true" {
		return commit + "+dirty"
	}
	return commit
}
