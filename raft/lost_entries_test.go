package raft_test

import (
	"bytes"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/raft"
)

func TestFollowerThatHasLostItsLastEntryCatchesUp(t *testing.T) {
	var log bytes.Buffer
	simulate(t, tenMillisecondRTT, raft.Config{Voters: abc, Logger: logTo(&log)}, func(t *testing.T, s *simulatedGroup) {
		s.start(abc...)
		s.propose("kept")
		s.pass(time.Second)
		leader := s.leader()
		name := s.others(leader)[0]
		earlier := s.disks[name].Clone()
		s.propose("lost")
		s.waitForAll()

		s.stop(name)
		s.disks[name].MemoryStorage = earlier
		before := leader.Stats().Sent
		s.restart(name)
		s.pass(time.Second)
		require.Equal(t, []string{"kept", "lost"}, s.states[name].applied())
		require.Less(t, leader.Stats().Sent-before, uint64(40), "heartbeats, and a few appends")
	})
	require.Equal(t, 1, strings.Count(log.String(), "check its disk"))
}
