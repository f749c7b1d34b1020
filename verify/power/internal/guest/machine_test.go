//go:build linux

package guest

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestOnlyTheExactParameterMarksTheGuest(t *testing.T) {
	for commandLine, want := range map[string]bool{
		"console=ttyS0 parley_power=guest\n": true,
		"console=ttyS0 root=/dev/vda\n":      false,
		"hostname=parley_power=guest":        false,
		"parley_power=guests":                false,
		"":                                   false,
	} {
		t.Run(commandLine, func(t *testing.T) {
			require.Equal(t, want, isGuest(commandLine))
		})
	}
}
