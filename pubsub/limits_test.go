package pubsub

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/pubsub/internal/group"
)

const year = 365 * 24 * time.Hour

func TestTopicThatADelayedMessageHoldsReportsMaxBytes(t *testing.T) {
	withLog(t, LogConfig{MaxBytes: 8 << 10}, func(t *testing.T, f *fixture) {
		f.add(1, "")
		_, err := f.Append(t.Context(), "t", "", nil, DeliverAt(time.Date(2002, 1, 1, 0, 0, 0, 0, time.UTC)))
		require.NoError(t, err)
		for full := false; !full; {
			f.consumeBriefly(Group{}, succeed)
			listed := len(f.ReachedLimits()) > 0
			full = f.tryAdd("") != nil
			require.Equal(t, full, listed)
		}
		want := []ReachedLimit{{"t", "topic t refuses appends, because it exceeds LogConfig.MaxBytes (8192) and group g " +
			"has not settled offset 2, which is delayed until 2002-01-01T00:00:00Z"}}
		time.Sleep(year)
		require.Equal(t, want, f.ReachedLimits())
		f.crashAndReopen()
		require.Equal(t, want, f.ReachedLimits())

		require.NoError(t, f.MoveGroup(t.Context(), "t", "g", Offset(3)))
		f.consumeBriefly(Group{}, succeed)
		require.Empty(t, f.ReachedLimits(), "no further Append is needed to end the warning")
		f.add(1, "")
	})
}

func TestMaxBytesNamesTheGroupThatIsFurthestBehind(t *testing.T) {
	withLog(t, LogConfig{MaxBytes: 8 << 10}, func(t *testing.T, f *fixture) {
		for _, name := range []string{"a", "b", "c"} {
			require.NoError(t, f.joinGroup(name))
		}
		f.add(7, "")
		for name, offset := range map[string]Offset{"a": 3, "b": 2, "c": 3} {
			require.NoError(t, f.MoveGroup(t.Context(), "t", name, offset))
		}
		require.Regexp(t, "group b has not settled offset 2$", f.ReachedLimits()[0].Reason)

		f.disk.CrashIn(1)
		require.Error(t, f.DeleteGroup(t.Context(), "t", "c"))
		require.Contains(t, f.ReachedLimits()[0].Reason, "group c has failed")
	})
}

func TestTopicThatRetentionKeepsAtMaxBytesReportsNoLimit(t *testing.T) {
	for _, drop := range []bool{false, true} {
		withLog(t, LogConfig{MaxBytes: 8 << 10, DropUnsettled: drop}, func(t *testing.T, f *fixture) {
			require.NoError(t, f.joinGroup("g"))
			for range 20 {
				f.add(1, "")
				require.Empty(t, f.ReachedLimits())
				if !drop {
					f.consumeBriefly(Group{}, succeed)
				}
			}
		})
	}
}

// joinGroup creates a group, and stops its consumer after a moment.
func (f *fixture) joinGroup(name string) error {
	ctx, cancel := context.WithTimeout(f.t.Context(), time.Millisecond)
	defer cancel()
	if err := f.Consume(ctx, "t", Group{Name: name}, succeed); !errors.Is(err, context.DeadlineExceeded) {
		return err
	}
	return nil
}

// A countLimit is a limit of 1 on the number of some things.
type countLimit struct {
	add, remove func(f *fixture, name string) error
	want        ReachedLimit
}

var countLimits = map[string]countLimit{
	"MaxTopics": {
		add: func(f *fixture, name string) error {
			_, err := f.Append(f.t.Context(), name, "", nil)
			return err
		},
		remove: func(f *fixture, name string) error { return f.DeleteTopic(f.t.Context(), name) },
		want:   ReachedLimit{"", "the log refuses new topics, because it has 1 and LogConfig.MaxTopics is 1"},
	},
	"MaxGroups": {
		add:    (*fixture).joinGroup,
		remove: func(f *fixture, name string) error { return f.DeleteGroup(f.t.Context(), "t", name) },
		want:   ReachedLimit{"t", "topic t refuses new groups, because it has 1 and LogConfig.MaxGroups is 1"},
	},
}

// withCountLimits runs a test for each limit, which "a" has used up.
func withCountLimits(t *testing.T, test func(*testing.T, *fixture, countLimit)) {
	for name, limit := range countLimits {
		t.Run(name, func(t *testing.T) {
			withLog(t, LogConfig{MaxTopics: 1, MaxGroups: 1}, func(t *testing.T, f *fixture) {
				require.NoError(t, limit.add(f, "a"))
				test(t, f, limit)
			})
		})
	}
}

func TestLastingRefusalsAreReportedUntilThereIsRoom(t *testing.T) {
	withCountLimits(t, func(t *testing.T, f *fixture, limit countLimit) {
		require.ErrorIs(t, limit.add(f, "b"), ErrFull)
		time.Sleep(time.Hour)
		require.ErrorIs(t, limit.add(f, "b"), ErrFull)
		require.NoError(t, limit.add(f, "a"))
		time.Sleep(year)
		require.Equal(t, []ReachedLimit{limit.want}, f.ReachedLimits())

		require.NoError(t, limit.remove(f, "a"))
		require.Empty(t, f.ReachedLimits())
		require.NoError(t, limit.add(f, "b"))
		require.Empty(t, f.ReachedLimits(), "the limit is used up, but nothing is refused")
		require.ErrorIs(t, limit.add(f, "c"), ErrFull)
		require.Empty(t, f.ReachedLimits(), "a new series has begun")
	})
}

func TestBurstOfRefusalsIsNotReported(t *testing.T) {
	withCountLimits(t, func(t *testing.T, f *fixture, limit countLimit) {
		for range 5 {
			require.ErrorIs(t, limit.add(f, "b"), ErrFull)
			time.Sleep(time.Minute)
		}
		time.Sleep(year)
		require.Empty(t, f.ReachedLimits())
	})
}

func TestRoomThatIsUsedUpAtOnceDoesNotHideRefusals(t *testing.T) {
	withCountLimits(t, func(t *testing.T, f *fixture, limit countLimit) {
		for range 4 {
			time.Sleep(2 * time.Minute)
			require.NoError(t, limit.remove(f, "a"))
			require.NoError(t, limit.add(f, "a"))
			require.ErrorIs(t, limit.add(f, "b"), ErrFull)
		}
		require.Equal(t, []ReachedLimit{limit.want}, f.ReachedLimits())
	})
}

func TestGroupReportsItsLimitOfConsumersUntilSomeHaveGone(t *testing.T) {
	withLog(t, LogConfig{}, func(t *testing.T, f *fixture) {
		require.NoError(t, f.joinGroup("g"))
		g := f.allTopics()[0].allGroups()[0]
		for id := range uint64(group.MaxConsumers) {
			g.state.Report(f.now(), &group.Request{Consumer: id, Number: 1, Lease: int64(time.Hour)})
		}
		for range 2 {
			require.Empty(t, f.ReachedLimits())
			require.ErrorIs(t, f.joinGroup("g"), ErrFull)
			time.Sleep(5 * time.Minute)
		}
		want := ReachedLimit{"t", "group g of t refuses new consumers, because it has 10000, which is the limit"}
		require.Equal(t, []ReachedLimit{want}, f.ReachedLimits())
		time.Sleep(time.Hour)
		require.Empty(t, f.ReachedLimits())
		require.NoError(t, f.joinGroup("g"))
	})
}
