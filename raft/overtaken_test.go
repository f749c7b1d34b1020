package raft_test

import (
	"bytes"
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/transport"
)

// overtake proposes a command with a size on a Client. While its call is in forward, the function
// others proposes more small commands than a leader remembers numbers. overtake returns how often the
// command is applied, and its error.
func overtake(t *testing.T, size int, forward func(call func() ([]byte, error), others func()) ([]byte, error)) (applied int, err error) {
	command := bytes.Repeat([]byte("m"), size)
	simulate(t, noFaults, raft.Config{Voters: []string{"a"}}, func(t *testing.T, s *simulatedGroup) {
		s.start("a")
		ctx, cancel := timeout(s, time.Minute)
		defer cancel()
		var client *raft.Client
		others := func() {
			var callers sync.WaitGroup
			for range 64 {
				callers.Go(func() {
					for range 8192/64 + 1 {
						_, err := client.Propose(ctx, nil)
						assert.NoError(t, err)
					}
				})
			}
			callers.Wait()
		}
		intercept := func(ctx context.Context, to, service string, request []byte, next transport.CallFunc) ([]byte, error) {
			call := func() ([]byte, error) { return next(ctx, to, service, request) }
			if bytes.HasSuffix(request, command) {
				return forward(call, others)
			}
			return call()
		}
		client = must(raft.Connect(transport.Intercept(s.Join("client"), transport.Interceptors{Call: intercept}), "a"))
		_, err = client.Propose(ctx, command)
		for _, c := range s.waitForAll() {
			if c == string(command) {
				applied++
			}
		}
	})
	return applied, err
}

// transport/tcp sends a request above 32 KiB on a second connection. Its header counts too.
func TestLargeCommandIsAppliedAfterManySmallOnes(t *testing.T) {
	applied, err := overtake(t, 31<<10, func(call func() ([]byte, error), others func()) ([]byte, error) {
		others()
		return call()
	})
	require.NoError(t, err)
	require.Equal(t, 1, applied)
}

func TestLateRepetitionIsNotApplied(t *testing.T) {
	for _, size := range []int{16, 31 << 10} {
		t.Run(fmt.Sprint(size), func(t *testing.T) {
			applied, err := overtake(t, size, func(call func() ([]byte, error), others func()) ([]byte, error) {
				_, _ = call()
				others()
				return call()
			})
			require.ErrorIs(t, err, raft.ErrUncertain)
			require.Equal(t, 1, applied)
		})
	}
}
