package core

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestRecoverIsAdvisedOnlyIfAMajorityHasNewDisks(t *testing.T) {
	for _, test := range []struct {
		voters, down, wiped string
		advised             bool
	}{
		{"a b c", "b c", "", false},
		{"a b c", "b", "c", false},
		{"a b c", "b c", "a", false},
		{"a b c", "", "b c", true},
		{"a b c d e", "c", "d e", false},
		{"a b c d e", "b", "c d e", true},
	} {
		t.Run(test.voters+", down: "+test.down+", wiped: "+test.wiped, func(t *testing.T) {
			s := newScript(t)
			s.doAll("new " + test.voters + "\nrun 5s")
			for name := range strings.FieldsSeq(test.down + " " + test.wiped) {
				s.do("crash " + name)
			}
			s.do("run 3s")
			for name := range strings.FieldsSeq(test.wiped) {
				s.do("wipe " + name)
			}
			s.do("run 10s")
			for name := range strings.FieldsSeq(test.voters) {
				if !strings.Contains(test.down, name) {
					reason := s.core(name).NoLeaderReason()
					require.NotEmpty(t, reason, name)
					require.Equal(t, test.advised, strings.Contains(reason, "Recover"), "%s: %s", name, reason)
				}
			}
		})
	}
}
