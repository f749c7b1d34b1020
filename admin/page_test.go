package admin

import (
	"net/http/httptest"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// A browser turns CRLF into LF before it hashes an inline script or style.
func TestThePolicyAllowsThePageIfItsFilesHaveCRLF(t *testing.T) {
	withCRLF := strings.NewReplacer("\r\n", "\r\n", "\n", "\r\n").Replace
	page := httptest.NewRecorder()
	writePage(page, withCRLF(pageHTML), withCRLF(pageCSS), withCRLF(pageJS))
	parsed := strings.ReplaceAll(page.Body.String(), "\r\n", "\n")
	for _, tag := range []string{"style", "script"} {
		inline := regexp.MustCompile(`(?s)<` + tag + `>(.+)</` + tag + `>`).FindStringSubmatch(parsed)
		require.NotNil(t, inline, tag)
		require.Contains(t, page.Header().Get("Content-Security-Policy"), tag+"-src "+hashSource(inline[1]))
	}
}
