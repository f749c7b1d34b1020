package diagnose

import (
	"errors"
	"fmt"
	"slices"

	"github.com/parley-go/parley/internal/ops/adminapi"
	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/raft/table"
)

// IndexState returns what one node can say of an index.
func IndexState(index table.IndexStats) adminapi.IndexState {
	switch {
	case index.Obstacle != nil:
		return adminapi.IndexBlocked
	case !index.Declared && len(index.ClaimedBy) == 0:
		return adminapi.IndexDropping
	case index.Ready:
		return adminapi.IndexReady
	case index.Declared:
		return adminapi.IndexBuilding
	}
	return adminapi.IndexIncomplete
}

// UnreadyDB is Unready for a DB, which cannot use its indexes before a leader has answered.
func UnreadyDB(why string) Problem {
	p := Unready(why)
	p.needsLeader = true
	return p
}

// blockedIndexes returns one problem for each obstacle, because that of a member stops all indexes.
func blockedIndexes(indexes []table.IndexStats) (problems []Problem) {
	var reported []string
	for _, index := range indexes {
		if index.Obstacle == nil || slices.Contains(reported, index.Obstacle.Error()) {
			continue
		}
		reported = append(reported, index.Obstacle.Error())
		problems = append(problems, blockedBy(index.Obstacle))
	}
	return problems
}

func blockedBy(obstacle error) Problem {
	p := Problem{Kind: IndexBlocked}
	var cause string
	switch {
	case errors.Is(obstacle, table.ErrFull):
		cause = "the DB has no room for an index"
		p.Advice = "roll this node back until then, or delete rows"
	case errors.Is(obstacle, raft.ErrVersion):
		cause = "a member is too old for indexes"
		p.Advice = "roll this node back, and upgrade all members first"
	default:
		cause = "the first index waits for a member that does not answer"
		p.Advice = "start that member, or remove it"
		p.needsLeader = true
	}
	p.Text = fmt.Sprintf("%s, so this node is not ready (%v)", cause, obstacle)
	return p
}

// unbuiltIndex returns the problem of a node that waits for a build, which ends by itself.
func unbuiltIndex(indexes []table.IndexStats) []Problem {
	for _, index := range indexes {
		if IndexState(index) == adminapi.IndexBuilding {
			return []Problem{UnreadyDB(fmt.Sprintf("the %s is %d%% built", index.Name, int(100*index.Progress)))}
		}
	}
	return nil
}

// duplicatesIn leaves out an index that is being dropped, because no program relies on it.
func duplicatesIn(indexes []table.IndexStats) (problems []Problem) {
	for _, index := range indexes {
		if index.Duplicates == 0 || IndexState(index) == adminapi.IndexDropping {
			continue
		}
		problems = append(problems, Problem{
			Kind:   IndexDuplicates,
			Text:   fmt.Sprintf("the %s has %s in more than one row, for which Get fails", index.Name, adminapi.Count(index.Duplicates, "value")),
			Advice: "change or delete all but one row of each value",
		})
	}
	return problems
}

func indexProblems(indexes []table.IndexStats) []Problem {
	problems := blockedIndexes(indexes)
	if len(problems) == 0 {
		problems = unbuiltIndex(indexes)
	}
	return append(problems, duplicatesIn(indexes)...)
}
