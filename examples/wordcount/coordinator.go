package main

import (
	"context"
	"slices"
	"strconv"
	"sync"
)

// A coordinator gives tasks to the workers.
type coordinator struct {
	done chan struct{} // closed when all tasks are done

	mu         sync.Mutex
	unfinished []int // the most recently assigned task is last
	assigned   int   // how often a worker got a task
}

func newCoordinator() *coordinator {
	c := &coordinator{done: make(chan struct{})}
	for task := range mapTasks + reduceTasks {
		c.unfinished = append(c.unfinished, task)
	}
	return c
}

// next takes the task that a worker has finished, and returns its next one, or nothing at the end.
// If no new task can start, next repeats the unfinished task that was assigned longest ago. So the
// other workers take over from slow and dead ones.
func (c *coordinator) next(_ context.Context, _ string, finished []byte) ([]byte, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.unfinished) == 0 {
		return nil, nil
	}
	c.unfinished = slices.DeleteFunc(c.unfinished, func(task int) bool { return strconv.Itoa(task) == string(finished) })
	if len(c.unfinished) == 0 {
		close(c.done)
		return nil, nil
	}
	// Reduce tasks begin when no map task is left, because only then they have their input.
	i := max(slices.IndexFunc(c.unfinished, func(task int) bool { return task < mapTasks }), 0)
	task := c.unfinished[i]
	c.unfinished = append(slices.Delete(c.unfinished, i, i+1), task)
	c.assigned++
	return []byte(strconv.Itoa(task)), nil
}

// copies returns how often a task was given to a worker again.
func (c *coordinator) copies() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.assigned - mapTasks - reduceTasks
}
