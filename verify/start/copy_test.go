package start

import (
	"bytes"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestProgramOfTheReadmeRuns(t *testing.T) {
	page, err := os.ReadFile("../../README.md")
	require.NoError(t, err)
	program := regexp.MustCompile("(?s)## Use one package.*?```go\n(package main.*?)```").FindSubmatch(page)
	require.NotNil(t, program)
	setUp := bytes.Join(regexp.MustCompile(`(?m)^go mod .*\n`).FindAll(page, -1), nil)

	dir := folderBesideClone(t)
	require.NoError(t, os.WriteFile(filepath.Join(dir, "main.go"), program[1], 0o600))
	output, err := shell(t, dir, string(setUp)+"go run .")
	require.NoError(t, err, output)
	require.Contains(t, output, "3 hello <nil>")
}

func TestCopyOfHostingBuilds(t *testing.T) { buildCopy(t, "../../examples/hosting", "hosting") }

func TestCopyOfTheServiceBuilds(t *testing.T) { buildCopy(t, "../../examples/service", "shop") }

func TestCopyOfTheGatewayBuilds(t *testing.T) { buildCopy(t, "../../examples/gateway", "gateway") }

// buildCopy follows the first step of "Make it yours" in the README of an example.
func buildCopy(t *testing.T, example, program string) {
	page, err := os.ReadFile(filepath.Join(example, "README.md"))
	require.NoError(t, err)
	_, steps, _ := strings.Cut(string(page), "## Make it yours")
	firstStep, _, _ := strings.Cut(steps, "\n2. ")

	dir := folderBesideClone(t)
	for _, name := range regexp.MustCompile("`(\\w+\\.(?:go|html))`").FindAllStringSubmatch(firstStep, -1) {
		code, err := os.ReadFile(filepath.Join(example, name[1]))
		require.NoError(t, err)
		code = regexp.MustCompile(`(?m)^\trunDemoIfAsked\(\).*\n`).ReplaceAll(code, nil)
		require.NoError(t, os.WriteFile(filepath.Join(dir, name[1]), code, 0o600))
	}
	commands := strings.Join(regexp.MustCompile(`(?m)^\t\tgo .*$`).FindAllString(firstStep, -1), "\n")
	output, err := shell(t, dir, commands)
	require.NoError(t, err, "%s\n%s", commands, output)
	require.FileExists(t, filepath.Join(dir, program))
}

// Each file under "What to copy" in examples/README.md compiles alone in another module.
func TestCopiesOfSingleFilesCompile(t *testing.T) {
	page, err := os.ReadFile("../../examples/README.md")
	require.NoError(t, err)
	_, table, _ := strings.Cut(string(page), "## What to copy")
	links := regexp.MustCompile(`\]\((\w+/\w+\.go)\)`).FindAllStringSubmatch(table, -1)
	require.NotEmpty(t, links)

	for _, link := range links {
		code, err := os.ReadFile(filepath.Join("../../examples", link[1]))
		require.NoError(t, err)
		dir := folderBesideClone(t)
		require.NoError(t, os.WriteFile(filepath.Join(dir, "copy.go"), code, 0o600))
		output, err := shell(t, dir, `
			go mod init example.com/copy
			go mod edit -replace github.com/parley-go/parley=../parley
			go mod tidy
			go vet`)
		require.NoError(t, err, "%s\n%s", link[1], output)
	}
}

// folderBesideClone returns an empty folder in which ../parley is this repository.
func folderBesideClone(t *testing.T) string {
	dir := filepath.Join(folderWithClone(t), "copy")
	require.NoError(t, os.Mkdir(dir, 0o700))
	return dir
}
