package lease

import (
	"context"
	"log/slog"
	"time"
)

// maxFinishedAhead is how far a finished slot can be ahead of the time of the group while most
// clocks are right.
const maxFinishedAhead = maxSlotAhead + 2*clockTolerance

// findSlot puts the time of the group and the latest finished slot of a job into a report. If most
// clocks agree that this slot is in the future, findSlot withdraws it first. Otherwise the job would
// not run until that time.
func (m *member) findSlot(ctx context.Context, name string, a *report) (err error) {
	if a.obstacle, err = m.enableFormat(ctx, format2); err != nil {
		return err
	}
	finished := m.finishedSlot(name) // before the time is read, so that the slot is not newer
	t := m.clock.read(m.ctx, m.voters)
	if !t.limit.IsZero() && time.Unix(0, finished.slot).Sub(t.limit) > maxFinishedAhead {
		err = m.withdrawSlot(ctx, name, finished.slot, t.limit)
	}
	a.slot, a.now = m.finishedSlot(name).latest(t.now), t.now.UnixNano()
	return err
}

func (m *member) finishedSlot(name string) finishedSlot {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.state.jobs[name]
}

func (m *member) voters() []string { return m.node.Status().Membership.Voters }

// withdrawSlot replaces a finished slot by the present time, so that no slot of the past runs again.
// It does nothing while a member may not know the command.
func (m *member) withdrawSlot(ctx context.Context, name string, slot int64, now time.Time) error {
	obstacle, err := m.enableFormat(ctx, format3)
	if obstacle != "" || err != nil {
		return err
	}
	r, err := m.propose(ctx, &command{kind: withdrawSlot, name: name, slot: slot, now: max(now.UnixNano(), 0)})
	if r.index != 0 {
		m.log.Add(slog.LevelWarn, "a finished slot was in the future because of wrong clocks, and the job continues at the present time",
			slog.String("job", name), slog.Time("slot", time.Unix(0, slot).UTC()))
	}
	return err
}
