package mixed

import (
	"bytes"
	"slices"

	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/raft/table"
)

// A tableRequest asks a release for these steps, in this order.
type tableRequest struct {
	Restart  bool // go on with an empty DB
	Snapshot []byte
	Commands []raft.Command
	Save     bool
}

type tableAnswer struct {
	Results  [][]byte
	Rows     map[string]int
	Bytes    int64
	Snapshot []byte
}

// A tableMachine is a DB without a node, of the release that this binary was built against.
type tableMachine struct {
	db      *table.DB
	prepare func(raft.StateMachine) // for each new DB, unless it is nil
}

func (m *tableMachine) handle(q tableRequest) (tableAnswer, error) {
	if q.Restart {
		m.db = table.New(table.Config{})
		if m.prepare != nil {
			m.prepare(m.db.StateMachine())
		}
	}
	machine := m.db.StateMachine()
	if q.Snapshot != nil {
		if err := machine.Restore(bytes.NewReader(q.Snapshot)); err != nil {
			return tableAnswer{}, err
		}
	}
	commands := slices.Clone(q.Commands) // Apply sets their results
	if err := machine.Apply(commands); err != nil {
		return tableAnswer{}, err
	}
	stats := m.db.Stats()
	a := tableAnswer{Rows: stats.Rows, Bytes: stats.Bytes}
	for _, c := range commands {
		a.Results = append(a.Results, c.Result)
	}
	if !q.Save {
		return a, nil
	}
	write, err := machine.Snapshot()
	if err != nil {
		return tableAnswer{}, err
	}
	saved := bytes.NewBuffer(make([]byte, 0, stats.Bytes))
	err = write(saved)
	a.Snapshot = saved.Bytes()
	return a, err
}
