package main

import (
	"fmt"
	"go/ast"
	"go/doc/comment"
	"go/parser"
	"go/token"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"time"
)

// A method says in Markdown how the benchmarks of a folder measure.
type method struct {
	section string            // the package comment of the tests
	tables  map[string]string // the comments of the benchmarks, by their names without "Benchmark"
}

var (
	packageSubject   = regexp.MustCompile(`^Package \S+ `)
	benchmarkSubject = regexp.MustCompile(`^Benchmark\S+ `)
)

// readMethod takes the method from the comments in a folder, so that it is written only once.
func readMethod(folder string) (method, error) {
	paths, err := filepath.Glob(filepath.Join(folder, "*_test.go"))
	if err != nil {
		return method{}, err
	}
	m := method{tables: map[string]string{}}
	for _, path := range paths {
		file, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.ParseComments)
		if err != nil {
			return method{}, err
		}
		m.add(file)
	}
	if m.section == "" {
		return method{}, fmt.Errorf("no test file in the folder %s has a package comment that states the method", folder)
	}
	return m, nil
}

func (m *method) add(file *ast.File) {
	if file.Doc != nil {
		m.section += markdown(packageSubject.ReplaceAllString(file.Doc.Text(), "This section "))
	}
	for _, declaration := range file.Decls {
		function, ok := declaration.(*ast.FuncDecl)
		if !ok {
			continue
		}
		name, ok := strings.CutPrefix(function.Name.Name, "Benchmark")
		if ok {
			m.tables[name] = markdown(benchmarkSubject.ReplaceAllString(function.Doc.Text(), "The benchmark "))
		}
	}
}

func markdown(text string) string {
	printer := comment.Printer{HeadingLevel: 4, HeadingID: func(*comment.Heading) string { return "" }}
	return string(printer.Markdown(new(comment.Parser).Parse(text)))
}

// versions lists the modules of others that the benchmarks of the folders import, each with its version.
func versions(folders ...string) ([]string, error) {
	const importsOfThisModule = `{{if and .Module .Module.Main}}{{join .Imports "\n"}}{{end}}`
	arguments := []string{"-deps", "-test", "-f", importsOfThisModule}
	for _, folder := range folders {
		arguments = append(arguments, "./"+folder)
	}
	imports, err := goList(arguments...)
	if err != nil {
		return nil, err
	}
	isOurs := func(path string) bool { return strings.HasPrefix(path, "github.com/parley-go/") }
	imports = slices.DeleteFunc(imports, isOurs)
	modules, err := goList(append([]string{"-f", `{{with .Module}}{{.Path}} {{.Version}}{{end}}`}, imports...)...)
	if err != nil {
		return nil, err
	}
	isTestify := func(module string) bool { return strings.Contains(module, "/testify ") }
	return slices.DeleteFunc(modules, isTestify), nil
}

// goList returns the different lines that go list prints, in sorted order.
func goList(arguments ...string) ([]string, error) {
	cmd := exec.Command("go", append([]string{"list"}, arguments...)...)
	cmd.Stderr = os.Stderr
	out, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("go list: %w", err)
	}
	lines := strings.FieldsFunc(string(out), func(r rune) bool { return r == '\n' })
	slices.Sort(lines)
	return slices.Compact(lines), nil
}

// origin says on which machine, on which commit and when a section is measured.
func origin() string {
	today := time.Now().UTC().Format(time.DateOnly)
	return fmt.Sprintf("%s, %d CPUs, %s; commit %s, %s.", cpu(), runtime.NumCPU(), runtime.Version(), commit(), today)
}

func cpu() string {
	info, err := os.ReadFile("/proc/cpuinfo")
	if err != nil {
		return runtime.GOARCH
	}
	for line := range strings.Lines(string(info)) {
		if name, value, ok := strings.Cut(line, ":"); ok && strings.TrimSpace(name) == "model name" {
			return strings.TrimSpace(value)
		}
	}
	return runtime.GOARCH
}

// commit names the code that is measured. Changed pages do not count, because each section changes one.
func commit() string {
	name, err := exec.Command("git", "describe", "--always").Output()
	if err != nil {
		return "unknown"
	}
	changes, err := exec.Command("git", "status", "--porcelain", "--", ":/*.go", ":/*go.mod").Output()
	if err != nil {
		return "unknown"
	}
	if len(changes) > 0 {
		return strings.TrimSpace(string(name)) + "-dirty"
	}
	return strings.TrimSpace(string(name))
}
