package servertest_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/server"
	"github.com/parley-go/parley/server/servertest"
)

type startFunc = func(server.Config) (servertest.Node, error)

// upgrade starts the old version until the first restart of a node, and the new one from then on.
func upgrade(startOld, startNew startFunc) startFunc {
	var started sync.Map
	var upgrading atomic.Bool
	return func(config server.Config) (servertest.Node, error) {
		if _, again := started.LoadOrStore(config.Name, true); again {
			upgrading.Store(true)
		}
		if upgrading.Load() {
			return startNew(config)
		}
		return startOld(config)
	}
}

// A shopProgram is one version of a service that limits the size of a purchase.
type shopProgram struct {
	version uint64
	limit   func(enabled bool) int
}

// enableCommand enables version 2. A shopState keeps it like any other key.
const enableCommand = "enable 2"

type shopState struct {
	*keySet
	program shopProgram
}

func (s shopState) Apply(commands []raft.Command) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	for i, c := range commands {
		command := string(c.Data)
		if command == enableCommand && s.program.version < 2 {
			return errors.New("version 2 is unknown")
		}
		size, err := strconv.Atoi(strings.TrimPrefix(command, "buy "))
		if err == nil && size > s.program.limit(s.counts[enableCommand] > 0) {
			commands[i].Result = []byte("over the limit")
			continue
		}
		s.counts[command]++
	}
	return nil
}

func (p shopProgram) start(config server.Config) (servertest.Node, error) {
	state := shopState{newKeySet(), p}
	config.Raft.Version = p.version
	node, err := startWith(config, state)
	s := node.Server
	node.Do = func(ctx context.Context, r *rand.Rand) error {
		command := fmt.Sprint("buy ", 1+r.IntN(3))
		if r.IntN(4) == 0 {
			if lowest, err := s.Node.GroupVersion(ctx); err == nil && lowest >= 2 {
				command = enableCommand
			}
		}
		_, _ = s.Propose(ctx, []byte(command)) // a request may fail
		return nil
	}
	return withKeys(node, state.keySet), err
}

var oldShop = shopProgram{version: 1, limit: func(bool) int { return 2 }}

// upgradeSeed cuts the power of all members, so they all get the new version and can enable it.
const upgradeSeed = 2

func TestUpgradeWithAChangedRuleIsFound(t *testing.T) {
	careless := shopProgram{version: 2, limit: func(bool) int { return 1 }}
	failure := servertest.Failure(t, upgradeSeed, upgrade(oldShop.start, careless.start))
	require.Regexp(t, `invariant 8(?s:.*)buy 2(?s:.*)new version`, failure)
}

func TestUpgradeThatACommandEnablesPasses(t *testing.T) {
	if !*plantBugs {
		t.Skip("needs the flag -mutants")
	}
	var usedNewRule atomic.Bool
	careful := shopProgram{version: 2, limit: func(enabled bool) int {
		if !enabled {
			return 2
		}
		usedNewRule.Store(true)
		return 1
	}}
	servertest.Run(t, upgradeSeed, upgrade(oldShop.start, careful.start))
	require.True(t, usedNewRule.Load(), "the run has not enabled version 2")
}
