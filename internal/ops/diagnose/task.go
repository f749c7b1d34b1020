package diagnose

import (
	"cmp"
	"slices"

	"github.com/parley-go/parley/internal/raftguard"
)

// staleTasks returns one problem for each call of Server.Go in the program, because a loop may start many tasks.
func staleTasks(tasks []raftguard.StaleTask) (problems []Problem) {
	tasks = slices.SortedStableFunc(slices.Values(tasks), func(a, b raftguard.StaleTask) int { return cmp.Compare(a.Name, b.Name) })
	tasks = slices.CompactFunc(tasks, func(a, b raftguard.StaleTask) bool { return a.Name == b.Name })
	for _, task := range tasks {
		p := Problem{Kind: TaskStale, Text: "the task from " + task.Name + " runs again and again", needsLeader: true}
		problems = append(problems, p.withError(task.Err))
	}
	return problems
}
