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
