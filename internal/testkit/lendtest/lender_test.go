package lendtest_test

import (
	"runtime"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/parley-go/parley/internal/testkit/lendtest"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func TestCompareAcceptsACopy(t *testing.T) {
	require.NoError(t, lendtest.Compare(func(l *lendtest.Lender) {
		key := strings.Clone(l.Text("user1"))
		l.Reuse()
		l.Note(key)
	}))
}

func TestCompareFinds(t *testing.T) {
	for name, test := range map[string]struct {
		program func(*lendtest.Lender)
		want    string
	}{
		"a changed result": {func(l *lendtest.Lender) {
			value := l.Bytes("tea1")
			l.Reuse()
			l.Note(string(value))
			l.Restore()
			l.Note(string(value))
		}, `the results are ["tea2" "tea1"], but ["tea1" "tea1"]`},
		"a known key that an assignment has replaced": {func(l *lendtest.Lender) {
			visits := map[string]int{"user1": 1}
			visits[l.Text("user1")] = 2
			l.Reuse()
			runtime.KeepAlive(visits)
		}, `"user1" is still referred to`},
		"a program that checks nothing": {func(l *lendtest.Lender) { l.Text("user1") }, "has not called Reuse"},
	} {
		t.Run(name, func(t *testing.T) { require.ErrorContains(t, lendtest.Compare(test.program), test.want) })
	}
}
