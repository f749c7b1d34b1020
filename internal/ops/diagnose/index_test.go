package diagnose

import (
	"errors"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/raft/table"
)

func TestProblemsOfIndexes(t *testing.T) {
	const unready = ", so this node is not ready "
	claimed := []string{"b"}
	building := table.IndexStats{Name: "index x", Declared: true, Progress: 0.999}
	stoppedBy := func(err error) table.IndexStats { return table.IndexStats{Declared: true, Obstacle: err} }
	noRoom := func(name string) table.IndexStats { return stoppedBy(fmt.Errorf("%w for %s", table.ErrFull, name)) }
	tooOld := stoppedBy(fmt.Errorf("%w on c", raft.ErrVersion))
	for name, test := range map[string]struct {
		indexes []table.IndexStats
		want    []string
	}{
		"ready":                   {[]table.IndexStats{{Declared: true, Ready: true}}, nil},
		"built by another member": {[]table.IndexStats{{ClaimedBy: claimed}}, nil},
		"built by this node":      {[]table.IndexStats{building, building}, []string{"not_ready: this node is not ready: the index x is 99% built"}},
		"each lacks room": {[]table.IndexStats{building, noRoom("y"), noRoom("z")}, []string{
			"index_blocked: the DB has no room for an index" + unready + "(table: full for y): roll this node back until then, or delete rows",
			"index_blocked: the DB has no room for an index" + unready + "(table: full for z): roll this node back until then, or delete rows",
		}},
		"one old member stops all": {[]table.IndexStats{tooOld, tooOld}, []string{
			"index_blocked: a member is too old for indexes" + unready + "(" + tooOld.Obstacle.Error() + "): roll this node back, and upgrade all members first",
		}},
		"a silent member": {[]table.IndexStats{stoppedBy(errors.New("c is silent"))}, []string{
			"index_blocked: the first index waits for a member that does not answer" + unready + "(c is silent): start that member, or remove it",
		}},
		"duplicates": {[]table.IndexStats{{Name: "index x", Ready: true, ClaimedBy: claimed, Duplicates: 2}}, []string{
			"index_duplicates: the index x has 2 values in more than one row, for which Get fails: change or delete all but one row of each value",
		}},
		"duplicates in an index that is dropped": {[]table.IndexStats{{Duplicates: 2}}, nil},
	} {
		t.Run(name, func(t *testing.T) {
			var got []string
			for _, p := range Fold(Tables(table.Stats{MaxBytes: 1000, Indexes: test.indexes})) {
				got = append(got, p.Kind+": "+p.Text)
			}
			require.Equal(t, test.want, got)
		})
	}
}
