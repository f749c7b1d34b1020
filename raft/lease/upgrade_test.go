package lease

import (
	"bytes"
	"context"
	"errors"
	"io"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/transport/sim"
)

func TestNewerClientGetsAnErrorAndStopsNoNode(t *testing.T) {
	simulate(t, sim.Config{}, func(t *testing.T, w *world) {
		l := w.connect("l")
		for _, data := range [][]byte{{formatVersion + 1, 1, 1, 'w'}, {format1, 99}, {format2, 99}, {format2, byte(enableFormat), formatVersion + 1}} {
			_, err := l.group.Load().Propose(background, data)
			require.ErrorIs(t, err, raft.ErrRefused)
		}
		_, err := l.group.Load().Query(background, []byte{formatVersion + 1, 1})
		require.ErrorContains(t, err, "upgrade this node")
		w.acquire(l, "x")
		for _, name := range group {
			require.NoError(t, w.of(name).Node().Status().Failure)
		}
	})
}

func TestNodeStopsWhereAnUnknownFormatIsEnabled(t *testing.T) {
	m := member{state: newState(), watches: watches{}}
	apply := func(data []byte) error { return m.Apply([]raft.Command{{Index: 1, Data: data}}) }
	require.NoError(t, apply([]byte{formatVersion + 1, 1}))
	require.NoError(t, apply((&command{kind: finishSlot, name: "x", slot: 1}).append(nil)))
	require.Empty(t, m.state.jobs, "a format has no effect before it is enabled, even on a node that knows it")
	require.ErrorIs(t, apply((&command{kind: enableFormat, format: formatVersion + 1}).append(nil)), raft.ErrVersion)
	require.ErrorIs(t, m.Restore(bytes.NewReader([]byte{formatVersion + 1})), raft.ErrVersion)
}

// A format1Member behaves like a node of a release that has only format 1.
type format1Member struct {
	*member
	t *testing.T
}

func (m format1Member) Apply(commands []raft.Command) error {
	for _, c := range commands {
		if c.Data[0] != format1 {
			m.t.Errorf("the command %x stops this node", c.Data)
		}
	}
	return m.member.Apply(commands)
}

func (m format1Member) Query(ctx context.Context, body []byte) ([]byte, error) {
	if body[0] != format1 {
		return nil, errors.New("unknown format")
	}
	answer, err := m.member.Query(ctx, body)
	if a := new(reply); queryKind(body[1]) == renewSession && a.decode(answer) == nil {
		answer = (&reply{ttl: a.ttl}).append(nil)
	}
	return answer, err
}

// rollBack restarts a node as a format1Member.
func (w *world) rollBack(name string) {
	w.crash(name)
	host, err := raft.NewHost(raft.HostConfig{Transport: w.Restart(name, nil)})
	require.NoError(w.T(), err)
	m := newMember(host.Transport(), Config{TTL: testTTL})
	m.stopClock = func() {}
	m.node, err = host.Start(raft.Config{Group: groupName, Storage: w.disks[name], StateMachine: format1Member{m, w.T()}})
	require.NoError(w.T(), err)
	close(m.started)
	go m.watchLeadership()
	w.stops[name] = func() { m.close(); _ = host.Close() }
	require.NoError(w.T(), m.node.Ready(background))
}

func TestNewCallsWaitForTheUpgradeOfTheGroup(t *testing.T) {
	simulate(t, sim.Config{Queue: 64}, func(t *testing.T, w *world) {
		l := w.connect("l")
		held := w.acquire(l, "x")
		time.Sleep(time.Second)
		w.rollBack("c")
		for _, leader := range []string{"a", "c"} {
			require.NoError(t, w.of("a").Node().TransferLeadership(background, leader))
			_, err := l.Once(background, "job", time.Now(), doNothing)
			require.ErrorIs(t, err, raft.ErrVersion, leader)
		}
		_, err := l.List(background, "")
		require.ErrorIs(t, err, raft.ErrVersion)
		w.watchMany(l, 70, time.Second)

		w.crash("c")
		w.Restart("c", w.start)
		ran, err := l.Once(background, "job", time.Now(), doNothing)
		require.NoError(t, err)
		require.True(t, ran)
		require.NoError(t, held.Context().Err())
	})
}

func TestFirstJobRunsWhileANodeIsDown(t *testing.T) {
	simulate(t, sim.Config{}, func(t *testing.T, w *world) {
		time.Sleep(5 * time.Second)
		w.crash(w.leader())
		ran, err := w.connect("l").Once(background, "job", time.Now(), doNothing)
		require.NoError(t, err)
		require.True(t, ran)
	})
}

func TestEveryWaitsForANodeThatHasNeverAnswered(t *testing.T) {
	simulate(t, sim.Config{}, func(t *testing.T, w *world) {
		require.NoError(t, w.of("a").Node().Reconfigure(background, raft.Membership{Voters: group, Learners: []string{"late"}}))
		l, ended := w.connect("l"), make(chan error, 1)
		go func() {
			ended <- l.Every(background, "job", time.Hour, func(context.Context, time.Time, Token) error { return io.EOF })
		}()
		time.Sleep(5 * testTTL)
		require.Empty(t, ended)
		require.NoError(t, w.of("a").Node().Remove(background, "late"))
		require.Equal(t, io.EOF, <-ended)
	})
}
