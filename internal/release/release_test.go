package release

import (
	"runtime/debug"
	"testing"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func TestVersionIsThatOfTheLibrary(t *testing.T) {
	service := debug.Module{Path: "example.com/stock", Version: "v9.0.0"}
	using := func(m debug.Module) *debug.BuildInfo {
		return &debug.BuildInfo{Main: service, Deps: []*debug.Module{{Path: module + "/trace/otel", Version: "v8.0.0"}, &m}}
	}
	require.Equal(t, "v1.2.0", versionIn(&debug.BuildInfo{Main: debug.Module{Path: module, Version: "v1.2.0"}}))
	require.Equal(t, "v1.2.0", versionIn(using(debug.Module{Path: module, Version: "v1.2.0"})))
	require.Equal(t, "v1.3.0", versionIn(using(debug.Module{Path: module, Version: "v1.2.0", Replace: &debug.Module{Version: "v1.3.0"}})))
	require.Equal(t, "devel", versionIn(using(debug.Module{Path: module, Version: "v1.2.0", Replace: &debug.Module{Version: "(devel)"}})))
	require.Equal(t, "devel", versionIn(&debug.BuildInfo{Main: service}))
	require.NotEmpty(t, Version())
}

func TestProgramOfACloneShowsItsCommit(t *testing.T) {
	built := func(main, modified string) *debug.BuildInfo {
		return &debug.BuildInfo{
			Main: debug.Module{Path: main, Version: "(devel)"},
			Deps: []*debug.Module{{Path: module, Version: "(devel)"}},
			Settings: []debug.BuildSetting{
				{Key: "vcs.revision", Value: "0123456789abcdef0123456789abcdef01234567"},
				{Key: "vcs.modified", Value: modified},
			},
		}
	}
	require.Equal(t, "0123456789ab", versionIn(built(module+"/examples", "false")))
	require.Equal(t, "0123456789ab+dirty", versionIn(built(module, "true")))
	require.Equal(t, "devel", versionIn(built(module+"-tools", "false")), "the commit of another repository")
	require.Equal(t, "devel", versionIn(&debug.BuildInfo{Main: debug.Module{Path: module}}))
}
