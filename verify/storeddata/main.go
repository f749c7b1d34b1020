// Command storeddata stores one kind of data in a folder, or opens it again.
//
//	storeddata list
//	storeddata write KIND FOLDER
//	storeddata read KIND FOLDER
//
// write prints what it has stored, and read prints what it has found. The data is whole if
// both print the same. The program uses only the public API. Files with a build constraint
// hold what differs between releases. ".ci/run data" builds and runs it.
package main

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"time"
)

// A kind writes and reads files in the current folder.
type kind struct{ write, read func() }

var (
	kinds       = map[string]kind{}
	ctx, cancel = context.WithTimeout(context.Background(), time.Minute)
	abc         = []string{"a", "b", "c"}
)

func main() {
	defer cancel()
	if len(os.Args) == 2 && os.Args[1] == "list" {
		for _, name := range slices.Sorted(maps.Keys(kinds)) {
			fmt.Println(name)
		}
		return
	}
	if len(os.Args) != 4 || kinds[os.Args[2]].write == nil {
		check(errors.New("usage: storeddata list | write KIND FOLDER | read KIND FOLDER"))
	}
	check(os.Chdir(os.Args[3]))
	if k := kinds[os.Args[2]]; os.Args[1] == "write" {
		k.write()
	} else {
		k.read()
	}
}

func check(err error) {
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func must[T any](v T, err error) T {
	check(err)
	return v
}

func save(name string, data []byte) { check(os.WriteFile(name, data, 0o600)) }
func load(name string) []byte       { return must(os.ReadFile(name)) }

func until(what string, done func() bool) {
	for !done() {
		if ctx.Err() != nil {
			check(fmt.Errorf("waited in vain until %s", what))
		}
		time.Sleep(10 * time.Millisecond)
	}
}
