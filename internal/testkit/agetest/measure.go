package agetest

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"runtime"
)

type measure int

const (
	heap measure = iota
	goroutines
	openFiles
	disk
	encoded
	allocated // by each operation
	sent      // for each operation
	measures
)

// A sample has the measures at one age.
type sample struct {
	age    int
	values [measures]int64
}

// measureCost advances to the age of the sample, and sets the measures of each operation.
func (a *aged) measureCost(s *sample) error {
	start, operate := s.age, a.Operation
	if operate == nil {
		start -= a.window
		operate = func() error { return a.advanceTo(a.age + 1) }
	}
	if err := a.advanceTo(start); err != nil {
		return err
	}
	allocatedBefore, sentBefore := memory().TotalAlloc, valueOf(a.Sent)
	for range a.window {
		if err := operate(); err != nil {
			return err
		}
	}
	if a.refusal != nil {
		return nil // a refused call is not comparable to one that succeeds
	}
	s.values[allocated] = int64(memory().TotalAlloc-allocatedBefore) / int64(a.window)
	s.values[sent] = (valueOf(a.Sent) - sentBefore) / int64(a.window)
	return nil
}

// measureHeld sets the measures of what the system holds now.
func (a *aged) measureHeld(s *sample) (err error) {
	s.values[encoded] = valueOf(a.Encoded)
	files, _ := os.ReadDir("/dev/fd") // Windows has no such list
	s.values[openFiles] = int64(len(files))
	runtime.GC()
	runtime.GC() // a sync.Pool keeps its items for one collection
	s.values[heap] = int64(memory().HeapAlloc)
	s.values[goroutines] = int64(runtime.NumGoroutine())
	if a.Dir != "" {
		s.values[disk], err = diskUsage(a.Dir)
	}
	return err
}

func memory() (stats runtime.MemStats) {
	runtime.ReadMemStats(&stats)
	return stats
}

func valueOf(optional func() int64) int64 {
	if optional == nil {
		return 0
	}
	return optional()
}

func diskUsage(dir string) (bytes int64, err error) {
	err = filepath.WalkDir(dir, func(path string, entry fs.DirEntry, err error) error {
		var info fs.FileInfo
		if err == nil {
			info, err = entry.Info()
		}
		if err == nil {
			bytes += allocatedSize(info)
		}
		if errors.Is(err, fs.ErrNotExist) && path != dir { // the system has just deleted the file
			return nil
		}
		return err
	})
	return bytes, err
}

// problemsOf returns the problems on a status page. It omits low disk space, which depends on the machine.
func problemsOf(admin http.Handler) (problems []string) {
	response := httptest.NewRecorder()
	admin.ServeHTTP(response, httptest.NewRequest(http.MethodGet, "http://localhost/v1/status", nil))
	var status struct{ Problems []struct{ Kind, Text string } }
	if err := json.Unmarshal(response.Body.Bytes(), &status); err != nil || response.Code != http.StatusOK {
		panic(fmt.Sprintf("agetest: the status page answers %d: %s", response.Code, response.Body))
	}
	for _, p := range status.Problems {
		if p.Kind != "disk_low" {
			problems = append(problems, p.Kind+": "+p.Text)
		}
	}
	return problems
}
