package parley_test

import (
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

var (
	fencedCode   = regexp.MustCompile("(?ms)^```.*?^```")
	inlineCode   = regexp.MustCompile("`[^`\n]*`")
	markdownLink = regexp.MustCompile(`\[([^\]]*)\]\(([^)\s]+)\)`)
	heading      = regexp.MustCompile(`(?m)^#+ (.*)$`)
	notInAnchor  = regexp.MustCompile(`[^\p{L}\p{N}_ -]`)
)

// Every link to a file of the repository leads to that file, and to the heading that it names. A link
// to a line leads to the function that is the text of the link.
func TestLinksLeadSomewhere(t *testing.T) {
	for _, page := range pages(t) {
		prose := inlineCode.ReplaceAllString(proseOf(t, page), "")
		for _, link := range markdownLink.FindAllStringSubmatch(prose, -1) {
			if !strings.Contains(link[2], "://") {
				checkLink(t, page, link[1], link[2])
			}
		}
	}
}

// pages returns the paths of all Markdown files, with slashes.
func pages(t *testing.T) (paths []string) {
	require.NoError(t, filepath.WalkDir(".", func(path string, entry fs.DirEntry, err error) error {
		if err == nil && slices.Contains([]string{".git", "node_modules"}, entry.Name()) && entry.IsDir() {
			return filepath.SkipDir
		}
		if filepath.Ext(path) == ".md" {
			paths = append(paths, filepath.ToSlash(path))
		}
		return err
	}))
	return paths
}

func checkLink(t *testing.T, page, text, target string) {
	path, anchor, _ := strings.Cut(target, "#")
	file := page
	if path != "" {
		file = filepath.Join(filepath.Dir(page), path)
	}
	_, err := os.Stat(file)
	switch {
	case err != nil:
		t.Errorf("%s links to %s: %v", page, target, err)
	case anchor == "":
	case filepath.Ext(file) == ".go":
		if want := "L" + strconv.Itoa(lineOfFunction(t, file, text)); anchor != want {
			t.Errorf("%s links to %s, but %s is at #%s", page, target, text, want)
		}
	case !slices.Contains(anchorsOf(t, file), anchor):
		t.Errorf("%s links to %s, but there is no such heading", page, target)
	}
}

// proseOf returns a page without its blocks of code.
func proseOf(t *testing.T, page string) string {
	content, err := os.ReadFile(page)
	require.NoError(t, err)
	return fencedCode.ReplaceAllString(string(content), "")
}

func anchorsOf(t *testing.T, page string) (anchors []string) {
	for _, match := range heading.FindAllStringSubmatch(proseOf(t, page), -1) {
		words := notInAnchor.ReplaceAllString(strings.ToLower(match[1]), "")
		anchors = append(anchors, strings.ReplaceAll(words, " ", "-"))
	}
	return anchors
}

func lineOfFunction(t *testing.T, file, name string) int {
	content, err := os.ReadFile(file)
	require.NoError(t, err)
	before, _, found := strings.Cut(string(content), "\nfunc "+name+"(")
	require.True(t, found, "%s has no function %s", file, name)
	return strings.Count(before, "\n") + 2
}
