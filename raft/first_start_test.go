package raft

import (
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"
)

func TestExistingGroupKeepsANameWithAStrayCharacter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		voters := []string{"a", "b;c", "o'neil"}
		n := startAlone(t, Config{Storage: storageOfGroup(t, voters...)}, voters...)
		require.Equal(t, voters, n.Status().Membership.Voters)
	})
}
