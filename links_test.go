package parley_test

import (
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

var (
	fencedCode   = regexp.MustCompile("(?ms)^```.*?^```")
	inlineCode   = regexp.MustCompile("`[^`\n]*`")
	markdownLink = regexp.MustCompile(`\[[^\]]*\]\(([^)\s]+)\)`)
	heading      = regexp.MustCompile(`(?m)^#+ (.*)$`)
	notInAnchor  = regexp.MustCompile(`[^\p{L}\p{N}_ -]`)
)

// Every link to a file of the repository leads to that file, and to the heading that it names.
func TestLinksLeadSomewhere(t *testing.T) {
	for _, page := range pages(t) {
		prose := inlineCode.ReplaceAllString(proseOf(t, page), "")
		for _, link := range markdownLink.FindAllStringSubmatch(prose, -1) {
			if !strings.Contains(link[1], "://") {
				checkLink(t, page, link[1])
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

func checkLink(t *testing.T, page, target string) {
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
