package server

import (
	"context"
	"errors"
	"fmt"
	"path"
	"runtime"
	"time"

	"github.com/parley-go/parley/internal/raftguard"
	"github.com/parley-go/parley/internal/wait"
)

const (
	taskPause = 2 * time.Second // before a task runs again
	// taskRecovery is how long a task must run to count as well again. A watch can take 10 s to return ErrStale.
	taskRecovery = 30 * time.Second
)

// Go runs a task, such as Leases.Every, until the server stops. Its context ends after the last HTTP
// request, while the groups still work, and Close waits for it. If the task returns an error before
// that, Run stops the server and returns the error. Lead returns the error of its function, so
// let that function log a failure that can pass. After Close has begun, Go does nothing,
// and the error of a task is only logged as a warning, unless it is context.Canceled or http.ErrServerClosed.
//
// An error that matches table.ErrStale stops no server, because its causes can reach all of them at once. The
// server logs it, and runs the task again 2 s later, so such a task must be able to run twice. If that run
// returns ErrStale too, the status of Server.Node has the problem task_stale, until a run has lasted 30 s.
//
// The time that a task needs to stop, such as the Grace of a pubsub.Group, begins after DrainDelay and up
// to 10 s for requests. The sum must fit into the termination grace period of your platform.
func (s *Server) Go(task func(ctx context.Context) error) {
	_, file, line, _ := runtime.Caller(1)
	name := fmt.Sprintf("%s:%d", path.Base(file), line)
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.closing.Load() {
		s.tasks.Go(func() {
			if err := s.runTask(name, task); err != nil {
				s.fail(err)
			}
		})
	}
}

// runTask runs a task until it returns something other than ErrStale, or until the server ends its tasks.
func (s *Server) runTask(name string, task func(ctx context.Context) error) error {
	hide := func() {}
	defer func() { hide() }()
	var wellAt time.Time // an ErrStale before this time is a repeat
	for {
		err := task(s.taskContext)
		if !errors.Is(err, raftguard.ErrStale) || s.taskContext.Err() != nil {
			return err
		}
		s.config.Logger.Warn("server: a task begins again", "task", name, "error", err, "after", taskPause, "node", s.config.Name)
		isRepeat := time.Now().Before(wellAt)
		wellAt = time.Now().Add(taskPause + taskRecovery)
		if isRepeat {
			hideEarlier := hide
			hide = raftguard.AddStaleTask(s.Node, raftguard.StaleTask{Name: name, Err: err, Until: wellAt})
			hideEarlier() // only now, so that no status misses the task
		}
		if !wait.Slept(s.taskContext, taskPause) {
			return nil
		}
	}
}
