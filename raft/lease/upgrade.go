package lease

import (
	"context"
	"fmt"
	"slices"

	"github.com/parley-go/parley/raft"
)

// The format that a group accepts is part of its replicated state. So all releases agree that
// a command in a newer format has no effect, and such a command cannot stop the group. The
// leader enables a format when a process first needs it, and only if all members know it. A
// member that does not know it stops at that command, before it could skip another one.

// checkCommand keeps commands out of the log that a member may not understand.
func (m *member) checkCommand(data []byte) error {
	var c command
	if err := c.decode(data); err != nil {
		return err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if c.needs() > formatVersion || c.needs() > m.state.format && m.upgraded == nil {
		return fmt.Errorf("%w: the command needs format %d, the group uses format %d", raft.ErrVersion, c.needs(), m.state.format)
	}
	return nil
}

// checkMembers returns nil if all members know the newest format. While one of them does not
// answer, an earlier result for the same members holds.
func (m *member) checkMembers(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, m.ttl/5)
	defer cancel()
	members := m.node.Status().Membership
	lowest, err := m.node.GroupVersion(ctx)
	m.mu.Lock()
	defer m.mu.Unlock()
	switch {
	case err != nil && m.upgraded != nil && m.upgraded.Equal(members):
		return nil
	case err != nil:
		return err
	case lowest < formatVersion:
		m.upgraded = nil
		return fmt.Errorf("one of %q runs an older release", slices.Concat(members.Voters, members.Learners))
	}
	m.upgraded = &members
	return nil
}

func (m *member) usesNewestFormat() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.state.format == formatVersion
}

// enableNewestFormat makes the group accept the newest format. If the members do not allow
// that, obstacle says why.
func (m *member) enableNewestFormat(ctx context.Context) (obstacle string, err error) {
	if m.usesNewestFormat() {
		return "", nil
	}
	if reason := m.checkMembers(ctx); reason != nil {
		text := reason.Error()
		if m.logger != nil && ctx.Err() == nil && m.obstacleLogged.CompareAndSwap(false, true) {
			m.logger.Warn("the first job waits until all nodes of the group run, upgraded", "node", m.name, "reason", text)
		}
		return text[:min(len(text), maxObstacle)], ctx.Err()
	}
	_, err = m.node.Propose(ctx, (&command{kind: enableFormat, format: formatVersion}).append(nil))
	return "", err
}
