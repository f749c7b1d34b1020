package lint

import (
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

const knownFaults = "docs/known-faults.md"

// The worst effect of the open faults and limits of a package, in the words of the README.
const (
	lostData    = "lost data and wrong answers"
	failedCalls = "failed calls"
	noneKnown   = "none known"
)

// A faultRow is a row of the table in the known faults. Its name is that of a package or of a type.
type faultRow struct{ name, lostData, failedCalls string }

func (r faultRow) worstEffect() string {
	switch {
	case r.lostData != noneKnown:
		return lostData
	case r.failedCalls != noneKnown:
		return failedCalls
	}
	return noneKnown
}

func TestReadmeHasTheOpenFaultsOfEachPackage(t *testing.T) {
	t.Chdir(repository)
	faults := faultRows(t)
	for _, row := range tableUnder(t, "README.md", "The packages") {
		name, cell := strings.Trim(withoutLinks(row["Package"]), "`"), row["Open faults"]
		t.Run(name, func(t *testing.T) {
			assert.Equal(t, summaryOf(name, faults), withoutLinks(cell))
			assert.Contains(t, linksIn(cell), knownFaults+"#by-package")
		})
	}
}

// An entry that the table leaves out, or puts into the wrong column, would not reach the README.
func TestKnownFaultsAreInTheColumnOfTheirEffect(t *testing.T) {
	t.Chdir(repository)
	var underLostData, underFailedCalls []string
	for _, row := range faultRows(t) {
		underLostData = append(underLostData, linksIn(row.lostData)...)
		underFailedCalls = append(underFailedCalls, linksIn(row.failedCalls)...)
	}
	losesData := false
	for _, match := range heading.FindAllStringSubmatch(proseOf(t, knownFaults), -1) {
		line, title := match[0], match[1]
		if !strings.HasPrefix(line, "### ") {
			losesData = strings.Contains(title, "lose data")
			continue
		}
		t.Run(title, func(t *testing.T) {
			link := "#" + anchorOf(title)
			if losesData {
				assert.Contains(t, underLostData, link)
				return
			}
			assert.Contains(t, underFailedCalls, link)
			assert.NotContains(t, underLostData, link)
		})
	}
}

// summaryOf returns the worst effect in a package. If its types or subpackages differ in that, it names
// them. It returns "" if the package has no row.
func summaryOf(pkg string, rows []faultRow) string {
	var ownEffect string
	parts := map[string][]string{} // by their worst effect
	for _, row := range rows {
		effect := row.worstEffect()
		if row.name == pkg {
			ownEffect = effect
		} else if strings.HasPrefix(row.name, pkg+".") || strings.HasPrefix(row.name, pkg+"/") {
			parts[effect] = append(parts[effect], "`"+row.name+"`")
		}
	}
	delete(parts, ownEffect)
	if len(parts) == 0 {
		return ownEffect
	}
	var clauses []string
	for _, effect := range []string{lostData, failedCalls, noneKnown} {
		if len(parts[effect]) == 0 {
			continue
		}
		if ownEffect == "" && len(parts) == 1 {
			return effect
		}
		clauses = append(clauses, strings.Join(parts[effect], ", ")+": "+effect)
	}
	if ownEffect != "" {
		clauses = append(clauses, "otherwise "+ownEffect)
	}
	return strings.Join(clauses, "; ")
}

func faultRows(t *testing.T) (rows []faultRow) {
	for _, cells := range tableUnder(t, knownFaults, "By package") {
		row := faultRow{strings.Trim(cells["You use"], "`"), cells["Lost data and wrong answers"], cells["Failed calls"]}
		require.NotContains(t, []string{row.name, row.lostData, row.failedCalls}, "", "a cell is missing in %v", cells)
		rows = append(rows, row)
	}
	return rows
}

// tableUnder returns the rows of the first table after a heading, with each cell under the title of its column.
func tableUnder(t *testing.T, page, title string) (rows []map[string]string) {
	content, err := os.ReadFile(page)
	require.NoError(t, err)
	_, section, _ := strings.Cut(strings.ReplaceAll(string(content), "\r", ""), "## "+title+"\n")
	_, table, _ := strings.Cut(section, "\n|")
	table, _, _ = strings.Cut(table, "\n\n")
	lines := strings.Split(table, "\n|")
	require.Greater(t, len(lines), 2, "%s has no table under %q", page, title)
	columns := strings.Split(lines[0], "|")
	for _, line := range lines[2:] {
		cells := strings.Split(line, "|")
		require.Len(t, cells, len(columns), line)
		row := map[string]string{}
		for i, column := range columns {
			row[strings.TrimSpace(column)] = strings.TrimSpace(cells[i])
		}
		rows = append(rows, row)
	}
	return rows
}

func linksIn(text string) (targets []string) {
	for _, link := range markdownLink.FindAllStringSubmatch(text, -1) {
		targets = append(targets, link[1])
	}
	return targets
}

// withoutLinks replaces each link with its words.
func withoutLinks(text string) string {
	return markdownLink.ReplaceAllStringFunc(text, func(link string) string {
		words, _, _ := strings.Cut(link[1:], "]")
		return words
	})
}
