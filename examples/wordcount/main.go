// Command wordcount counts the words of text files with map-reduce (Dean and Ghemawat, "MapReduce:
// Simplified Data Processing on Large Clusters", 2004).
//
//	go -C examples run ./wordcount                     # counts the words of Shakespeare's sonnets
//	go -C examples run ./wordcount /tmp/*.txt -top 0   # prints all counts of your own files
//
// Four workers do the tasks. Each is a process. One of them is killed and another is slow, so the
// others rerun their tasks. The result is the same as that of a loop over the whole text.
//
// Read tasks.go first, then coordinator.go and worker.go.
package main

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"maps"
	"os"
	"slices"
	"strings"

	"github.com/parley-go/parley/examples"
	"github.com/parley-go/parley/examples/internal/cli"
	"github.com/parley-go/parley/examples/internal/process"
)

const help = `wordcount [flags] [FILE...] counts words with four processes, of which one is killed and one is slow.
Without files it counts 28 sonnets of Shakespeare. The file - is the standard input.`

const introduction = `Map-reduce counts the words in %d worker processes. Each of %d map tasks counts a part of the text,
and each of %d reduce tasks adds up the counts of some words. One worker is killed during its first
task, and another one stalls.

`

const explanation = `
The coordinator cannot tell a dead worker from a slow one, so it gives copies of unfinished tasks to
idle workers. It gave out %d copies. A task may run twice, because it always writes the same files.
`

func main() {
	cli.Main("wordcount", func(ctx context.Context, args []string) error {
		if process.IsChild() && len(args) == 2 {
			return work(process.WithParent(ctx), args[0], folder(args[1]))
		}
		return run(ctx, args, os.Stdout)
	})
}

func run(ctx context.Context, args []string, out io.Writer) error {
	flags := cli.NewFlags("wordcount", help, out)
	top := flags.Uint("top", 10, "`number` of words to print, the most frequent first; 0 prints all")
	encoding := flags.String("encoding", "utf-8", "`name` of the encoding of files without a byte order mark, such as windows-1252 or utf-16le")
	files, err := cli.Parse(flags, args)
	if err != nil {
		return err
	}
	text := examples.Sonnets
	if len(files) > 0 && !slices.Equal(files, []string{"demo"}) {
		if text, err = readFiles(ctx, files, *encoding); err != nil {
			return err
		}
	}
	fmt.Fprintf(out, introduction, workers, mapTasks, reduceTasks)
	counts, copies, err := demo(ctx, text)
	if err != nil {
		return err
	}
	printCounts(out, counts, *top)
	fmt.Fprintf(out, explanation, copies)
	fmt.Fprintf(out, "OK: the counts of all %d words are the same as those of a loop over the text.\n", len(counts))
	return nil
}

// printCounts prints the most frequent words, or all if top is 0.
func printCounts(out io.Writer, counts map[string]int, top uint) {
	words := slices.SortedFunc(maps.Keys(counts), func(a, b string) int {
		return cmp.Or(counts[b]-counts[a], strings.Compare(a, b))
	})
	if top > 0 && top < uint(len(words)) {
		words = words[:top]
	}
	for _, word := range words {
		fmt.Fprintf(out, "%7d %s\n", counts[word], word)
	}
	if more := len(counts) - len(words); more > 0 {
		fmt.Fprintf(out, "        and %d more words, which -top 0 prints\n", more)
	}
}
