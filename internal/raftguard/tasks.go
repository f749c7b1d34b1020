package raftguard

import (
	"errors"
	"slices"
	"sync"
	"time"
)

// ErrStale is table.ErrStale. Its causes can reach all nodes at once, so it stops no server.
var ErrStale = errors.New("table: the watch may be behind")

// A StaleTask is a task of a server that keeps returning ErrStale.
type StaleTask struct {
	Name  string
	Err   error     // of the latest run that has ended
	Until time.Time // the task is well again if it has not returned by then
}

// StaleTasks lists such tasks. A raft.Node embeds it, because the status page and the metrics know the node of
// the group "state", but not its server. The zero value is empty, and is safe for concurrent use.
type StaleTasks struct {
	mu    sync.Mutex
	tasks []*StaleTask
}

// A TaskOwner embeds StaleTasks.
type TaskOwner interface{ list() *StaleTasks }

func (s *StaleTasks) list() *StaleTasks { return s }

// AddStaleTask adds a task to the list of a *raft.Node, until remove is called.
func AddStaleTask(node TaskOwner, task StaleTask) (remove func()) {
	s := node.list()
	s.mu.Lock()
	defer s.mu.Unlock()
	s.tasks = append(s.tasks, &task)
	return func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.tasks = slices.DeleteFunc(s.tasks, func(t *StaleTask) bool { return t == &task })
	}
}

// StaleTasksOf returns the tasks that are not well again. A value that is no TaskOwner has none.
func StaleTasksOf(node any) (tasks []StaleTask) {
	owner, ok := node.(TaskOwner)
	if !ok {
		return nil
	}
	s := owner.list()
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, t := range s.tasks {
		if time.Now().Before(t.Until) {
			tasks = append(tasks, *t)
		}
	}
	return tasks
}
