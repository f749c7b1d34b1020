package main

import (
	"encoding/json"
	"fmt"
	"hash/crc32"
	"os"
	"path/filepath"
	"strings"
)

// Tasks have numbers: first the map tasks, then the reduce tasks.
const (
	mapTasks    = 20
	reduceTasks = 5
)

// A folder has the input and the output of all tasks. The workers share it.
type folder string

// split writes a part of the lines for each map task.
func (f folder) split(text string) error {
	lines := strings.Split(text, "\n")
	for task := range mapTasks {
		part := lines[task*len(lines)/mapTasks : (task+1)*len(lines)/mapTasks]
		if err := os.WriteFile(f.path("text", task), []byte(strings.Join(part, "\n")), 0o600); err != nil {
			return err
		}
	}
	return nil
}

// runTask does a task. A task can run twice, even at the same time, because it always writes the
// same files.
func (f folder) runTask(task int) error {
	if task < mapTasks {
		return f.runMap(task)
	}
	return f.runReduce(task - mapTasks)
}

// runMap counts the words of one part of the text, and writes a file for each reduce task.
func (f folder) runMap(task int) error {
	text, err := os.ReadFile(f.path("text", task))
	if err != nil {
		return err
	}
	var parts [reduceTasks]map[string]int
	for i := range parts {
		parts[i] = map[string]int{}
	}
	for word, n := range count(string(text)) { // the shuffle: all counts of a word go to the same reduce task
		parts[crc32.ChecksumIEEE([]byte(word))%reduceTasks][word] = n
	}
	for i, part := range parts {
		if err := f.save(shuffled(i), task, part); err != nil {
			return err
		}
	}
	return nil
}

// runReduce adds up what all map tasks have counted for some of the words.
func (f folder) runReduce(task int) error {
	sum, err := f.sum(shuffled(task), mapTasks)
	if err != nil {
		return err
	}
	return f.save("result", task, sum)
}

// result returns the counts of all reduce tasks.
func (f folder) result() (map[string]int, error) { return f.sum("result", reduceTasks) }

// shuffled returns the kind of the files that a reduce task reads.
func shuffled(reduceTask int) string { return fmt.Sprint("shuffled-", reduceTask) }

func (f folder) path(kind string, number int) string {
	return filepath.Join(string(f), fmt.Sprint(kind, "-", number))
}

// save writes a file in one step, so that a worker that is killed leaves no incomplete file.
func (f folder) save(kind string, task int, counts map[string]int) error {
	content, err := json.Marshal(counts)
	if err != nil {
		return err
	}
	temporary := f.path("unfinished", os.Getpid())
	if err := os.WriteFile(temporary, content, 0o600); err != nil {
		return err
	}
	return os.Rename(temporary, f.path(kind, task))
}

// sum adds up the counts that several tasks have saved.
func (f folder) sum(kind string, tasks int) (map[string]int, error) {
	sum := map[string]int{}
	for task := range tasks {
		content, err := os.ReadFile(f.path(kind, task))
		if err != nil {
			return nil, err
		}
		var counts map[string]int
		if err := json.Unmarshal(content, &counts); err != nil {
			return nil, fmt.Errorf("%s: %w", f.path(kind, task), err)
		}
		for word, n := range counts {
			sum[word] += n
		}
	}
	return sum, nil
}
