//go:build unix

package pgtest

import (
	"os"
	"regexp"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"
)

// RunTogether runs subtests that mostly wait at the same time. t.Parallel would run only one for
// each processor.
func RunTogether(t *testing.T, tests map[string]func(*testing.T)) {
	var wg sync.WaitGroup
	for name, test := range tests {
		wg.Go(func() { t.Run(name, test) })
	}
	wg.Wait()
}

// Advised returns "&name=value" for a URL, with the first value that a file gives the parameter.
func Advised(t testing.TB, file, name string) string { return AdvisedAfter(t, file, "", name) }

// AdvisedAfter is like [Advised], but begins at a heading of the file.
func AdvisedAfter(t testing.TB, file, heading, name string) string {
	text, err := os.ReadFile(file)
	require.NoError(t, err)
	_, section, _ := strings.Cut(string(text), heading)
	parameter := regexp.MustCompile(name + `=[\w-]+`).FindString(section)
	require.NotEmpty(t, parameter, "%s does not advise %s", file, name)
	return "&" + parameter
}
