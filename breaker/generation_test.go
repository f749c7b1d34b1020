package breaker

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestSuccessSkipsTheLockOnlyInAFullWindowOfSuccesses(t *testing.T) {
	for name, test := range map[string]struct {
		config   Config
		outcomes []Outcome
		want     bool
	}{
		"not full":              {Config{WindowCalls: 3}, []Outcome{Success, Success}, false},
		"full":                  {Config{WindowCalls: 3}, []Outcome{Success, Success, Success}, true},
		"with a failure":        {Config{WindowCalls: 3}, []Outcome{Success, Success, Success, Failure, Success, Success}, false},
		"the failure has left":  {Config{WindowCalls: 3}, []Outcome{Success, Success, Failure, Success, Success, Success}, true},
		"in a window of a time": {Config{WindowTime: time.Hour}, []Outcome{Success, Success, Success}, false},
	} {
		t.Run(name, func(t *testing.T) {
			b, err := New(test.config)
			require.NoError(t, err)
			g := b.current.Load()
			for _, o := range test.outcomes {
				g.release(0, o, nil)
			}
			require.Equal(t, Closed, b.State())
			require.Equal(t, test.want, g.isUnchangedBySuccess())
		})
	}
}
