package migrating

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// section returns the text under a heading of the page.
func section(t *testing.T, heading string) string {
	page := string(must(os.ReadFile("../../../docs/migrating.md")))
	_, rest, ok := strings.Cut(page, "\n## "+heading)
	require.True(t, ok, heading)
	text, _, _ := strings.Cut(rest, "\n## ")
	return text
}

// The code in Parley's column must be code that these tests run. Three dots stand for what is left out.
func TestTablesShowTheTestedCode(t *testing.T) {
	var source []byte
	for _, file := range must(filepath.Glob("from_*_test.go")) {
		source = append(source, must(os.ReadFile(file))...)
	}
	lastCell := regexp.MustCompile(`(?m)^\| .* \| (.*) \|`)
	code := regexp.MustCompile("`(?:[\\w, ]+ := )?([^`]+)`") // without the names of the results
	for heading := range sections {
		t.Run(heading, func(t *testing.T) {
			cells := lastCell.FindAllStringSubmatch(section(t, heading), -1)
			require.NotEmpty(t, cells)
			for _, cell := range cells {
				for _, span := range code.FindAllStringSubmatch(cell[1], -1) {
					pattern := regexp.QuoteMeta(strings.ReplaceAll(span[1], `\|`, "|"))
					pattern = strings.NewReplacer(`\.\.\.`, `(?s:.*)`, " ", `\s+`).Replace(pattern)
					assert.True(t, regexp.MustCompile(pattern).Match(source), "no translation runs %s", span[0])
				}
			}
		})
	}
}
