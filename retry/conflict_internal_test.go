package retry

import (
	"net/http"
	"runtime"
	"testing"
	"weak"

	"github.com/stretchr/testify/require"
)

func TestResponseSetForgetsOnlyUnusedResponses(t *testing.T) {
	s := responseSet{members: map[weak.Pointer[http.Response]]bool{}}
	size := func() int {
		s.mu.Lock()
		defer s.mu.Unlock()
		return len(s.members)
	}
	used := new(http.Response)
	s.add(used)
	s.add(new(http.Response))
	for size() > 1 { // the cleanup runs in another goroutine
		runtime.GC()
	}
	require.True(t, s.contains(used))
	require.False(t, s.contains(new(http.Response)))
}
